// Splits and writes log segments of a continuous backup, so that a benchmark gets a day's files without waiting a day.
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

/** @type {(value: number) => number[]} */
const varint = (value) => (value < 128 ? [value] : [(value % 128) | 0x80, ...varint(Math.floor(value / 128))]);

/**
 * Encodes a protobuf field.
 * @param {number} number
 * @param {number | string | Buffer} value
 */
function field(number, value) {
  if (typeof value === "number") return Buffer.from([number << 3, ...varint(value)]);
  const bytes = Buffer.from(value);
  return Buffer.concat([Buffer.from([(number << 3) | 2, ...varint(bytes.length)]), bytes]);
}

/**
 * Returns the name and the file of a segment whose revisions have one event each. An event without a value is a deletion.
 * @param {string} timeline
 * @param {number} time
 * @param {{revision: number, key: string, value?: string, created?: number, version?: number}[]} events
 */
export function writeSegment(timeline, time, events) {
  const revisions = events.map(({ revision, key, value, created, version }) => {
    const event = value === undefined
      ? [field(1, 1), field(2, field(1, key))]
      : [field(2, Buffer.concat([field(1, key), field(2, created), field(3, revision), field(4, version), field(5, value)]))];
    return field(3, Buffer.concat([field(1, revision), field(2, time), field(3, Buffer.concat(event))]));
  });
  const content = Buffer.concat([Buffer.from("QUORLOG\x01"), field(1, timeline), ...revisions]);
  const [first, last] = [events[0], events.at(-1)].map(({ revision }) => String(revision).padStart(20, "0"));
  const deletes = events.filter(({ value }) => value === undefined).length;
  return {
    name: `log_${timeline}_${first}_${last}_${time}_${time}_${events.length - deletes}_${deletes}.seg`,
    file: Buffer.concat([content, createHash("sha256").update(content).digest()]),
  };
}
