//! Empties functions that are linked and never called.
//!
//! Invariant: every byte of the code keeps its place, because the linker's notes (which `parts` goes by) count in bytes; notes
//! about what was in an emptied function are taken out, so that nothing is kept for its sake.

use anyhow::{Context, Result, ensure};
use std::{collections::HashSet, ops::Range, path::Path};
use walrus::{
    FunctionId, Module,
    ir::{Visitor, dfs_in_order},
};
use wasm_encoder::{CustomSection, Encode, RawSection};
use wasmparser::{BinaryReader, Parser, Payload, RelocSectionReader, TypeRef};

/// Parts of the names of functions that nothing calls, a twentieth of the whole. The first stays in because each boxed view
/// points to its own; it is for pages that hydrate bit by bit (`mount::hydrate_lazy`), and ours wait for their part first. The
/// second is exported for server functions that stream. This site has neither. Should one be called all the same, the page
/// stops with "unreachable", which every browser journey would see.
const NEVER_CALLED: [&str; 2] = ["hydrate_async", "intounderlying"];

/// What the linker notes of the code's references is in this section.
const RELOC_SECTION: &str = "reloc.CODE";

/// The compiled wasm with an empty body for each function that nothing calls.
///
/// # Errors
/// It has no names (there is nothing to find then, and the site would be larger than it need be), or no notes of the linker.
pub fn strip_dead_code(wasm: &[u8], file: &Path) -> Result<Vec<u8>> {
    let dead = never_called(wasm).with_context(|| format!("reading {}", file.display()))?;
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

/// Where the code is, in bytes from the file's start.
struct CodeLayout {
    start: usize,
    /// The functions to be emptied, in order.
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

    /// The linker's notes but those about what was in the emptied bodies.
    fn filter_relocs(&self, section: &[u8]) -> Result<Vec<u8>> {
        let reader = RelocSectionReader::new(BinaryReader::new(section, 0))?;
        let entries = reader.entries();
        let end = entries.range().end;
        // Where each note begins, and whether it stays.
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

/// No locals, "unreachable", and nothing for the rest of its bytes.
fn clear_body(body: &mut [u8]) {
    const UNREACHABLE: u8 = 0x00;
    const NOP: u8 = 0x01;
    const END: u8 = 0x0b;
    // A shorter one has nothing in it.
    if let [locals, first, rest @ .., end] = body {
        (*locals, *first, *end) = (0, UNREACHABLE, END);
        rest.fill(NOP);
    }
}

/// Indices of the functions that nothing calls.
fn never_called(wasm: &[u8]) -> Result<HashSet<usize>> {
    let module = Module::from_buffer(wasm)?;
    let is_candidate = |id: &FunctionId| {
        let name = module.funcs.get(*id).name.as_deref().unwrap_or_default();
        // wasm-bindgen runs the descriptions of exports to learn their types.
        !name.contains("describe") && NEVER_CALLED.iter().any(|part| name.contains(part))
    };
    let mut dead: HashSet<FunctionId> = module.funcs.iter_local().map(|(id, _)| id).filter(is_candidate).collect();
    // The compiler merges functions of one body and keeps one name for both: what living code calls is alive.
    loop {
        let mut called = CalleeCollector::default();
        for (_, function) in module.funcs.iter_local().filter(|(id, _)| !dead.contains(id)) {
            dfs_in_order(&mut called, function, function.entry_block());
        }
        let before = dead.len();
        dead.retain(|id| !called.0.contains(id));
        if dead.len() == before {
            // Functions are read in the file's order.
            return Ok(dead.iter().map(|id| id.index()).collect());
        }
    }
}

/// Which functions some code calls or takes a reference to.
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

    /// Where the number of the function that a call calls stands in a module's code, as the linker notes it.
    fn reloc_entry(offset: u32, function: u32) -> Vec<u8> {
        const FUNCTION_INDEX: u8 = 0;
        let mut entry = vec![FUNCTION_INDEX];
        offset.encode(&mut entry);
        function.encode(&mut entry);
        entry
    }

    /// Three functions: the first calls the others, if asked to also the one called `hydrate_async`, which calls the last.
    fn module(calls_dead: bool) -> Vec<u8> {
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
        // Count, size and locals of the first body come before its calls of two bytes each, then its end; and so on.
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
        let reader = RelocSectionReader::new(BinaryReader::new(section.as_deref().expect("notes"), 0)).expect("reads");
        reader.entries().into_iter().map(|entry| entry.expect("reads").offset).collect()
    }

    #[test]
    fn empties_dead_functions_without_moving_code() {
        let before = module(false);
        assert_eq!(reloc_offsets(&before), [4, 9, 11]);
        let after = strip_dead_code(&before, Path::new("x.wasm")).expect("emptied");
        assert_eq!(after.len(), before.len() - 6, "two notes of three bytes are gone, everything else is where it was");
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
        let error = strip_dead_code(&module(true), Path::new("x.wasm")).expect_err("nothing to empty").to_string();
        assert!(error.contains("was it stripped"), "{error}");
    }
}
