// A program as a customer would write it, on the client that a generator made of /api/v1/openapi.json (in target/client). It is
// compiled strictly by `tests/client.spec.ts`, which then runs it: what the document says of an answer has to be so.
import { setTimeout as pause } from "node:timers/promises";
import { createClient, createConfig } from "../../target/client/client/index.js";
import {
  addHosts, forgetHost, getCluster, getHost, getOperation, listAuditEvents, listClusterMembers, listClusters, listHosts, makePlan, startOperation,
  type ClusterView, type OperationState, type ProblemBody,
} from "../../target/client/index.js";

export const connect = (baseUrl: string, token: string) => createClient(createConfig({ baseUrl, auth: token }));
export type Client = ReturnType<typeof connect>;

/** Adds a host, reads it back from the list and by its id, and forgets it; answers its name as each of them told it. */
export async function hostThereAndGone(client: Client, target: string, name: string): Promise<string[]> {
  const added = await addHosts({ client, body: { hosts: [{ target, name }] }, throwOnError: true });
  const [first] = added.data;
  if (!first) throw new Error("no host was added");
  const path = { id: first.id };
  const listed = await listHosts({ client, throwOnError: true });
  const one = await getHost({ client, path, throwOnError: true });
  await forgetHost({ client, path, throwOnError: true });
  const after = await getHost({ client, path });
  return [first.name, listed.data.find((host) => host.id === first.id)?.name ?? "", one.data.name, after.error?.title ?? "still there"];
}

/** What is answered to a plan of a kind that does not exist: the problem as the document types it. */
export async function refusedPlan(client: Client): Promise<ProblemBody | undefined> {
  // @ts-expect-error The document lists the kinds.
  return (await makePlan({ client, body: { kind: "paint_cluster", params: {} } })).error;
}

/** The clusters, and of the first one its view. */
export async function firstCluster(client: Client): Promise<ClusterView> {
  const { data: clusters } = await listClusters({ client, throwOnError: true });
  const [first] = clusters;
  if (!first) throw new Error("no cluster found");
  return (await getCluster({ client, path: { id: first.id }, throwOnError: true })).data;
}

/** Moves the leader to the first other voter and waits for the end of it: plan, review, start, follow. */
export async function moveLeader(client: Client, cluster: ClusterView): Promise<OperationState> {
  const { data: members } = await listClusterMembers({ client, path: { id: cluster.id }, throwOnError: true });
  const to = members.find((member) => member.id !== cluster.leader);
  if (!to) throw new Error("no other member can become the leader");
  const kind = "move_leader";
  const plan = await makePlan({ client, body: { kind, params: { cluster: cluster.id, member: to.id } }, throwOnError: true });
  const { params, digest } = plan.data;
  const started = await startOperation({ client, body: { kind, params, digest }, throwOnError: true });
  if (started.data.outcome !== "started") throw new Error("the plan has changed since it was created");
  for (;;) {
    const { data: operation } = await getOperation({ client, path: { id: started.data.operation }, throwOnError: true });
    const { state } = operation.summary;
    if (state !== "running") return state;
    await pause(100);
  }
}

/** The newest rows of the audit trail: numbers that do not fit a double come as text. */
export async function newestActions(client: Client): Promise<string[]> {
  const { data } = await listAuditEvents({ client, query: { limit: 20 }, throwOnError: true });
  return data.events.map((event) => event.action);
}
