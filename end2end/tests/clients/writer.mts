// Writes to /node/ each second, with the endpoints and the certificate in etcdctl's environment variables.
import { readFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { Etcd3 } from "etcd3";

const setting = (name: string): string => process.env[`ETCDCTL_${name}`] ?? "";
const file = (name: string): Buffer => readFileSync(setting(name));

const client = new Etcd3({
  hosts: setting("ENDPOINTS").split(","),
  credentials: setting("CACERT")
    ? { rootCertificate: file("CACERT"), certChain: file("CERT"), privateKey: file("KEY") }
    : undefined,
  // Node refuses an IP address as the TLS server name. The certificates of `enable_tls` include this name.
  grpcOptions: { "grpc.ssl_target_name_override": "localhost" },
  defaultCallOptions: () => ({ deadline: Date.now() + 3000 }),
});

for (;;) {
  try {
    await client.put("/node/beat").value("x");
    console.log("written");
  } catch (error) {
    console.log(`error: ${error}`);
  }
  await sleep(1000);
}
