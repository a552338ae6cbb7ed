// An S3 bucket in memory with a fixed latency, for benchmarks. It does not check signatures.

import { once } from "node:events";
import { createServer } from "node:http";
import { buffer } from "node:stream/consumers";
import { setTimeout as pause } from "node:timers/promises";

/**
 * Starts the server. `place` is its location for `POST /vaults`, and `requests` has the method and name of each request.
 * @param {number} latencyMillis
 */
export async function startBucket(latencyMillis) {
  const objects = new Map(), uploads = new Map(), requests = [];
  const modified = new Date();

  /** @type {(method: string, name: string, query: URLSearchParams, body: Buffer) => Buffer | string | undefined} */
  const handle = (method, name, query, body) => {
    if (query.has("list-type")) {
      const from = Number(query.get("continuation-token") ?? 0), to = from + 1000;
      const next = to < objects.size ? `<NextContinuationToken>${to}</NextContinuationToken>` : "";
      const entries = [...objects].slice(from, to).map(([key, { length }]) => `<Contents><Key>${key}</Key><Size>${length}</Size><LastModified>${modified.toISOString()}</LastModified></Contents>`);
      return `<ListBucketResult>${entries.join("")}${next}</ListBucketResult>`;
    }
    if (method === "GET") return objects.get(name);

    if (method === "DELETE") objects.delete(name);
    else if (query.has("uploads")) uploads.set(name, []);
    else if (query.has("partNumber")) uploads.get(name)[Number(query.get("partNumber")) - 1] = body;
    else objects.set(name, query.has("uploadId") ? Buffer.concat(uploads.get(name)) : body);
    return method === "POST" ? "<Result><UploadId>1</UploadId><ETag>1</ETag></Result>" : "";
  };

  const server = createServer(async (request, response) => {
    const { pathname, searchParams } = new URL(request.url, "http://bucket");
    const name = pathname.slice("/bench/".length);
    requests.push({ method: request.method, name });
    const [body] = await Promise.all([buffer(request), pause(latencyMillis)]);

    const content = handle(request.method, name, searchParams, body);
    response.setHeader("etag", "1").setHeader("last-modified", modified.toUTCString());
    if (content === undefined) response.writeHead(404).end("<Error><Code>NoSuchKey</Code></Error>");
    // The console reads the first byte to get an object's size.
    else if (request.headers.range) response.writeHead(206, { "content-range": `bytes 0-0/${content.length}`, "content-length": 1 }).end(content.slice(0, 1));
    else response.end(content);
  });
  await once(server.listen(0, "127.0.0.1").unref(), "listening");

  const { port } = /** @type {import("node:net").AddressInfo} */ (server.address());
  return { objects, requests, place: { kind: "s3", endpoint: `http://127.0.0.1:${port}`, bucket: "bench", access_key_id: "bench" } };
}
