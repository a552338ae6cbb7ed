//! Empties the bodies of functions that are linked but never called.
//!
//! Code offsets must not change, because the splitter relies on relocations that refer to them. Relocations inside an
//! emptied body are removed, so that they do not keep other code alive.

use anyhow::{Context, Result, ensure};
use std::collections::HashSet;
use std::ops::Range;
use std::path::Path;
use walrus::ir::{Visitor, dfs_in_order};
use walrus::{FunctionId, Module};
use wasm_encoder::{CustomSection, Encode, RawSection};
use wasmparser::{BinaryReader, Parser, Payload, RelocSectionReader, TypeRef};

/// Name fragments of functions that are never called, about 5% of the code.
///
/// `hydrate_async` is linked because every boxed view points to it. Only `mount::hydrate_lazy` calls it, which our
/// pages do not need, because they load their wasm part before they hydrate. `intounderlying` is exported for streaming
/// server functions, which this site does not have. If either were called, the page would trap with "unreachable" and
/// the browser tests would fail.
const DEAD_FUNCTION_NAME_FRAGMENTS: [&str; 2] = ["hydrate_async", "intounderlying"];

/// The custom section that contains the relocations of the code section.
const RELOC_SECTION: &str = "reloc.CODE";

/// Returns the wasm with an empty body for each function that is never called.
///
/// Fails if the wasm has no function names or no relocations, rather than silently building a larger site.
pub fn strip_dead_code(wasm: &[u8], file: &Path) -> Result<Vec<u8>> {
    let dead = dead_function_indices(wasm).with_context(|| format!("reading {}", file.display()))?;
    ensure!(!dead.is_empty(), "{} has no function names: was it stripped?", file.display());
    let code = CodeLayout::parse(wasm, &dead)?;
    let mut patched = wasm.to_vec();
    for body in &code.dead_bodies {
        clear_body(&mut patched[body.clone()]);
    }
    let mut output = wasm_encoder::Module::new();
    let mut has_relocs = false;
    for payload in Parser::new(0).parse_all(wasm) {
        let payload = payload?;
        match &payload {
            Payload::CustomSection(section) if section.name() == RELOC_SECTION => {
                has_relocs = true;
                let data = code.filter_relocs(section.data())?;
                output.section(&CustomSection { name: RELOC_SECTION.into(), data: data.into() });
            }
            payload => {
                if let Some((id, range)) = payload.as_section() {
                    output.section(&RawSection { id, data: &patched[range] });
                }
            }
        }
    }
    ensure!(has_relocs, "{} has no {RELOC_SECTION}: was it linked without --emit-relocs?", file.display());
    Ok(output.finish())
}

/// Positions in the code section, as byte offsets from the start of the file.
struct CodeLayout {
    start: usize,
    /// The bodies to empty, in file order.
    dead_bodies: Vec<Range<usize>>,
}

impl CodeLayout {
    fn parse(wasm: &[u8], dead: &HashSet<usize>) -> Result<Self> {
        let mut code = Self { start: 0, dead_bodies: Vec::new() };
        let mut index = 0;
        for payload in Parser::new(0).parse_all(wasm) {
            match payload? {
                Payload::ImportSection(imports) => {
                    for import in imports.into_imports() {
                        index += usize::from(matches!(import?.ty, TypeRef::Func(_) | TypeRef::FuncExact(_)));
                    }
                }
                Payload::CodeSectionStart { range, .. } => code.start = range.start,
                Payload::CodeSectionEntry(body) => {
                    if dead.contains(&index) {
                        code.dead_bodies.push(body.range());
                    }
                    index += 1;
                }
                _ => {}
            }
        }
        Ok(code)
    }

    /// Returns the relocation section without the entries that point into an emptied body.
    fn filter_relocs(&self, section: &[u8]) -> Result<Vec<u8>> {
        let reader = RelocSectionReader::new(BinaryReader::new(section, 0))?;
        let entries = reader.entries();
        let end = entries.range().end;
        // The start offset of each relocation entry, and whether to keep the entry.
        let mut decisions = Vec::new();
        for entry in entries.into_iter_with_offsets() {
            let (start, entry) = entry?;
            let offset = self.start + entry.offset as usize;
            let next = self.dead_bodies.get(self.dead_bodies.partition_point(|body| body.end <= offset));
            decisions.push((start, next.is_none_or(|body| offset < body.start)));
        }
        let mut filtered = Vec::with_capacity(section.len());
        reader.section_index().encode(&mut filtered);
        u32::try_from(decisions.iter().filter(|(_, keep)| *keep).count())?.encode(&mut filtered);
        for (index, (start, keep)) in decisions.iter().enumerate() {
            if *keep {
                filtered.extend_from_slice(&section[*start..decisions.get(index + 1).map_or(end, |next| next.0)]);
            }
        }
        Ok(filtered)
    }
}

/// Overwrites a function body with no locals, `unreachable` and `nop` padding.
fn clear_body(body: &mut [u8]) {
    const UNREACHABLE: u8 = 0x00;
    const NOP_OPCODE: u8 = 0x01;
    const END_OPCODE: u8 = 0x0b;
    // A body of fewer than three bytes is already empty.
    if let [locals, first, rest @ .., end] = body {
        (*locals, *first, *end) = (0, UNREACHABLE, END_OPCODE);
        rest.fill(NOP_OPCODE);
    }
}

/// Returns the indices of the functions that are never called.
fn dead_function_indices(wasm: &[u8]) -> Result<HashSet<usize>> {
    let module = Module::from_buffer(wasm)?;
    let is_candidate = |id: &FunctionId| {
        let name = module.funcs.get(*id).name.as_deref().unwrap_or_default();
        // Keep the `describe` functions, because wasm-bindgen runs them to learn the types of exports.
        !name.contains("describe") && DEAD_FUNCTION_NAME_FRAGMENTS.iter().any(|part| name.contains(part))
    };
    let mut dead: HashSet<FunctionId> = module.funcs.iter_local().map(|(id, _)| id).filter(is_candidate).collect();
    // The compiler merges identical functions under one name, so a function with a matching name may still be in use.
    // Keep every candidate that live code calls.
    loop {
        let mut called = CalleeCollector::default();
        for (_, function) in module.funcs.iter_local().filter(|(id, _)| !dead.contains(id)) {
            dfs_in_order(&mut called, function, function.entry_block());
        }
        let before = dead.len();
        dead.retain(|id| !called.0.contains(id));
        if dead.len() == before {
            // walrus assigns function IDs in file order, so an ID's index is also the wasm function index.
            return Ok(dead.iter().map(|id| id.index()).collect());
        }
    }
}

/// Collects the functions that the visited code calls or references.
#[derive(Default)]
struct CalleeCollector(HashSet<FunctionId>);

impl Visitor<'_> for CalleeCollector {
    fn visit_function_id(&mut self, id: &FunctionId) {
        self.0.insert(*id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use wasm_encoder::{
        CodeSection, Function, FunctionSection, Instruction, Module, NameMap, NameSection, RefType, TableSection,
        TableType, TypeSection,
    };

    /// Encodes a relocation entry for the function index of a call at `offset`.
    fn reloc_entry(offset: u32, function: u32) -> Vec<u8> {
        const FUNCTION_INDEX: u8 = 0;
        let mut entry = vec![FUNCTION_INDEX];
        offset.encode(&mut entry);
        function.encode(&mut entry);
        entry
    }

    /// Builds a module with three functions. `main` and `hydrate_async` both call `leaf`. With `calls_dead`, `main`
    /// also calls `hydrate_async`.
    fn sample_module(calls_dead: bool) -> Vec<u8> {
        let mut types = TypeSection::new();
        types.ty().function([], []);
        let mut functions = FunctionSection::new();
        let mut code = CodeSection::new();
        for calls in [if calls_dead { vec![1, 2] } else { vec![2] }, vec![2, 2], vec![]] {
            functions.function(0);
            let mut body = Function::new([]);
            for callee in calls {
                body.instruction(&Instruction::Call(callee));
            }
            body.instruction(&Instruction::End);
            code.function(&body);
        }
        let mut tables = TableSection::new();
        tables.table(TableType {
            element_type: RefType::FUNCREF,
            table64: false,
            minimum: 1,
            maximum: None,
            shared: false,
        });
        let mut names = NameMap::new();
        for (index, name) in ["main", "boxed::hydrate_async", "leaf"].into_iter().enumerate() {
            names.append(index as u32, name);
        }
        let mut name_section = NameSection::new();
        name_section.functions(&names);
        // Each body starts with its size and locals, after the section's function count. A call takes two bytes.
        let (first, second) = if calls_dead { (vec![(4, 1), (6, 2)], 11) } else { (vec![(4, 2)], 9) };
        let relocs: Vec<Vec<u8>> = (first.into_iter().chain([(second, 2), (second + 2, 2)]))
            .map(|(offset, function)| reloc_entry(offset, function))
            .collect();
        let mut data = Vec::new();
        3_u32.encode(&mut data);
        (relocs.len() as u32).encode(&mut data);
        data.extend(relocs.concat());
        let mut module = Module::new();
        module.section(&types).section(&functions).section(&tables).section(&code);
        module.section(&CustomSection { name: RELOC_SECTION.into(), data: data.into() }).section(&name_section);
        module.finish()
    }

    fn reloc_offsets(wasm: &[u8]) -> Vec<u32> {
        let section = Parser::new(0).parse_all(wasm).find_map(|payload| match payload.expect("parses") {
            Payload::CustomSection(section) if section.name() == RELOC_SECTION => Some(section.data().to_vec()),
            _ => None,
        });
        let reader = RelocSectionReader::new(BinaryReader::new(section.as_deref().expect("relocation section"), 0))
            .expect("reads");
        reader.entries().into_iter().map(|entry| entry.expect("reads").offset).collect()
    }

    #[test]
    fn strip_dead_code_empties_unused_wasm_functions_and_keeps_code_offsets() {
        let before = sample_module(false);
        assert_eq!(reloc_offsets(&before), [4, 9, 11]);
        let after = strip_dead_code(&before, Path::new("x.wasm")).expect("emptied");
        assert_eq!(after.len(), before.len() - 6, "only two 3-byte relocations are removed");
        assert_eq!(reloc_offsets(&after), [4]);
        let module = walrus::Module::from_buffer(&after).expect("valid");
        let callees: Vec<usize> = (module.funcs.iter_local())
            .map(|(_, function)| {
                let mut callees = CalleeCollector::default();
                dfs_in_order(&mut callees, function, function.entry_block());
                callees.0.len()
            })
            .collect();
        assert_eq!(callees, [1, 0, 0]);
    }

    #[test]
    fn keeps_a_function_that_live_code_calls() {
        let error =
            strip_dead_code(&sample_module(true), Path::new("x.wasm")).expect_err("nothing to empty").to_string();
        assert!(error.contains("was it stripped"), "{error}");
    }
}
