// Installs a cluster, downloads a snapshot and uploads it again, with the types from openapi-typescript.
import { setTimeout as pause } from "node:timers/promises";
import createClient from "openapi-fetch";
import type { paths } from "../../../target/generated/schema.js";

async function result<T>(request: Promise<{ data?: T; error?: unknown }>): Promise<T> {
  const { data, error } = await request;
  if (data === undefined) throw new Error(JSON.stringify(error));
  return data;
}

const byId = (id: string) => ({ params: { path: { id } } });

export async function install(baseUrl: string, token: string): Promise<string[]> {
  const { GET, POST } = createClient<paths>({ baseUrl, headers: { Authorization: `Bearer ${token}` } });

  const members = (await result(GET("/api/v1/hosts"))).map((host) => ({ host: host.id }));
  // @ts-expect-error These parameters belong to another kind.
  await POST("/api/v1/plans", { body: { kind: "move_leader", params: { name: "generated", members } } });
  const { kind, params, digest } = await result(POST("/api/v1/plans", { body: { kind: "install_cluster", params: { name: "generated", members } } }));

  const started = await result(POST("/api/v1/operations", { body: { kind, params, digest } }));
  if (started.outcome !== "started") throw new Error(started.outcome);
  while ((await result(GET("/api/v1/operations/{id}", byId(started.operation)))).summary.state === "running") await pause(200);

  const [cluster] = await result(GET("/api/v1/clusters"));
  const snapshot = await result(POST("/api/v1/clusters/{id}/snapshots", { ...byId(cluster.id), body: {} }));
  while ((await result(GET("/api/v1/snapshots/{id}", byId(snapshot.id)))).state === "taking") await pause(200);

  const file = await result(GET("/api/v1/snapshots/{id}/file", { ...byId(snapshot.id), parseAs: "blob" }));
  const uploaded = await result(POST("/api/v1/snapshots", {
    params: { query: { cluster: cluster.id, name: "copy.db" } },
    headers: { "Content-Type": "application/octet-stream" },
    // openapi-typescript declares every binary body as a string.
    body: "",
    bodySerializer: () => file,
  }));
  return [snapshot.id, uploaded.id];
}
