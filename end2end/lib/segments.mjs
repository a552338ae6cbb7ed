// Splits a log segment of a continuous backup, so that a benchmark gets a day's files without waiting a day.
// docs/backup-log.md specifies the format.

import { createHash } from "node:crypto";

const HEADER_BYTES = 8, CHECKSUM_BYTES = 32;
const TIMELINE_TAG = 0x0a, REVISION_TAG = 0x1a;

/**
 * Returns the encoded fields of a `Segment` message. Each has a one-byte tag and a length.
 * @param {Buffer} message
 */
function fieldsOf(message) {
  const fields = [];
  for (let start = 0; start < message.length; start += fields.at(-1).length) {
    let length = 0, digits = 0;
    do {
      length += (message[start + 1 + digits] & 0x7f) * 128 ** digits;
      digits += 1;
    } while (message[start + digits] & 0x80);
    fields.push(message.subarray(start, start + 1 + digits + length));
  }
  return fields;
}

/**
 * Returns one segment for each revision of a segment, as names and files. The names count no puts or deletes.
 * @param {string} name
 * @param {Buffer} file
 */
export function splitSegment(name, file) {
  const [, timeline, first, , time] = name.split("_");
  const fields = fieldsOf(file.subarray(HEADER_BYTES, -CHECKSUM_BYTES));
  const head = [file.subarray(0, HEADER_BYTES), fields.find(([tag]) => tag === TIMELINE_TAG)];

  return fields.filter(([tag]) => tag === REVISION_TAG).map((field, index) => {
    const revision = String(Number(first) + index).padStart(20, "0");
    const content = Buffer.concat([...head, field]);
    const checksum = createHash("sha256").update(content).digest();
    return { name: `log_${timeline}_${revision}_${revision}_${time}_${time}_0_0.seg`, file: Buffer.concat([content, checksum]) };
  });
}
