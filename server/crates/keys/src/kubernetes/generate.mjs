// Builds descriptors.pb.gz from checkouts of kubernetes/api and kubernetes/apimachinery. See README.md.
import { execFileSync } from "node:child_process";
import { mkdirSync, mkdtempSync, readFileSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";
import { gzipSync } from "node:zlib";

const [api, apimachinery] = process.argv.slice(2);
if (!apimachinery) throw new Error("usage: node generate.mjs API_CHECKOUT APIMACHINERY_CHECKOUT");

/** The JSON rule of each field of a Go package, as type name -> protobuf field number -> rule. */
function jsonRules(directory) {
  const files = readdirSync(directory).filter((name) => name.endsWith(".go") && !name.endsWith("_test.go"));
  const source = files.map((name) => readFileSync(join(directory, name), "utf8")).join("\n");
  const types = {};
  for (const [, name, body] of source.matchAll(/^type (\w+) struct \{\n(.*?)^\}/gms)) {
    types[name] = {};
    for (const [, type, tags] of body.matchAll(/^\t(?!\/\/)(?:\w+ +)?(\S+) +`(.*)`/gm)) {
      const [field, ...options] = tags.match(/json:"(.*?)"/)?.[1].split(",") ?? [];
      const number = tags.match(/protobuf:"\w+,(\d+)/)?.[1];
      if (!number || field === undefined || field === "-") continue;
      // Go omits only a nil pointer, so a pointer to 0 or false stays.
      const omitted = options.includes("omitempty") && !type.startsWith("*");
      types[name][number] = field === "" ? ",inline" : omitted ? `${field},omitempty` : field;
    }
  }
  return types;
}

/** The definitions of a package, with each field's JSON rule in its `json_name`. */
function annotated(directory) {
  const types = jsonRules(directory);
  const proto = readFileSync(join(directory, "generated.proto"), "utf8").replace(/^\s*\/\/.*\n/gm, "");
  return proto.replace(/^message (\w+) \{.*?^\}/gms, (message, type) =>
    message.replace(/(\w+) = (\d+);/g, (_, field, number) => {
      // A wrapper such as Quantity has one field and no tags, and is printed as that field.
      const wrapper = message.match(/;/g).length === 1;
      const rule = types[type]?.[number] ?? (wrapper ? `${field},inline` : field);
      return `${field} = ${number} [json_name = "${rule.startsWith(",") ? field + rule : rule}"];`;
    }),
  );
}

const work = mkdtempSync(join(tmpdir(), "kubernetes-"));
const roots = [];
for (const [name, checkout] of Object.entries({ api, apimachinery })) {
  for (const file of readdirSync(checkout, { recursive: true }).filter((path) => path.endsWith("/generated.proto")).sort()) {
    const path = join("k8s.io", name, file);
    mkdirSync(dirname(join(work, path)), { recursive: true });
    writeFileSync(join(work, path), annotated(dirname(join(checkout, file))));
    if (name === "api") roots.push(path);
  }
}
execFileSync("protoc", ["--include_imports", "--descriptor_set_out=set.pb", ...roots], { cwd: work, stdio: "pipe" });
writeFileSync(fileURLToPath(new URL("descriptors.pb.gz", import.meta.url)), gzipSync(readFileSync(join(work, "set.pb")), { level: 9 }));
rmSync(work, { recursive: true });
