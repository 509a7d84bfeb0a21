import { sliceFile } from '#contract/gguf/gguf-writer.ts';
import { resolverOf } from '#contract/jobs/placeholders.ts';
import { MAX_PACKS, type TableRow } from '#contract/jobs/shard-table.ts';
import { INLINE_LIMIT, MIB } from '#contract/primitives.ts';
import { parseSpelled, spelledText } from '#contract/spelled-json.ts';
import { GridError, messageOf } from '#runtime/errors.ts';
import { sha256Of } from '#runtime/files/file-platform.ts';

import { counted } from './amounts.ts';
import type { PackedObject } from './packed-object.ts';
import type { Packing } from './packing.ts';
import { lineError, readLines, type TextSource } from './read-lines.ts';
import type { ReadRows, RowSink } from './table-writer.ts';

/** A pack is an object that holds, end to end, the lines that are too long for the shard table. This is its initial size limit. */
const PACK_BYTES = 4 * MIB;
/** Once the table is this large, short lines go into packs too, which keeps the table within its limit. */
const MAX_INLINE_TABLE_BYTES = 64 * MIB;

interface LineRules {
  /** The top-level fields that become columns. */
  readonly wanted: readonly string[];
  readonly lineEnd: string;
  /** False if the rows also have files, whose bytes are their `data`. */
  readonly usesPacks: boolean;
}

/** One shard for each line that is not blank, with the line as standard input. */
export async function readJsonl(packing: Packing, source: TextSource, table: RowSink, rules: LineRules): Promise<ReadRows> {
  const { name } = source;
  const { wanted, lineEnd, usesPacks } = rules;
  const packs = new LinePacks(packing);
  let first: { readonly line: number; readonly fields: string[]; readonly found: (string | undefined)[] } | undefined;
  let columns: string[] = [];
  let line = 0;
  for await (const lines of readLines(source)) {
    for (const text of lines) {
      line += 1;
      if (text.trim() === '') continue;
      const record = parseLine(text, wanted.length > 0, name, line);
      const found = wanted.map((written) => (Object.hasOwn(record, written) ? written : resolverOf(Object.keys(record))(written)));
      if (first === undefined) {
        first = { line, fields: Object.keys(record), found };
        columns = [...new Set(found)].filter((field) => field !== undefined);
      }
      const expected = first.found;
      const odd = found.findIndex((field, n) => (field === undefined) !== (expected[n] === undefined));
      if (odd >= 0) {
        const [lacking, having] = found[odd] === undefined ? [line, first.line] : [first.line, line];
        throw lineError(
          name,
          lacking,
          `has no field "${wanted[odd]}", unlike line ${having}`,
          'give every line the fields that the job uses',
        );
      }
      const values = columns.map((column) => spelledText(record[found[expected.indexOf(column)] ?? '']));
      const input = text + lineEnd;
      const isInline = !usesPacks || (Buffer.byteLength(input) <= INLINE_LIMIT && table.size < MAX_INLINE_TABLE_BYTES);
      table.add({ ...(values.length > 0 && { values }), line, ...(isInline ? { text: input } : { data: packs.add(Buffer.from(input)) }) });
    }
    packing.step = `reading ${name}: ${counted(table.count, 'row')}`;
    await packing.pause();
  }
  if (first === undefined) throw new GridError('BAD_SPEC', `${name} is empty`, { fix: 'write one line of JSON for each shard' });
  return { columns, packs: await packs.finish(), fields: first.fields };
}

/** The fields of the line; none if it is not an object. With `keepsNumbers`, numbers keep their spelling. */
export function parseLine(text: string, keepsNumbers: boolean, name: string, line: number): Record<string, unknown> {
  let value: unknown;
  try {
    value = keepsNumbers ? parseSpelled(text) : JSON.parse(text);
  } catch (error) {
    if (error instanceof RangeError) throw lineError(name, line, 'is nested too deeply', 'flatten it');
    const isDocument = /^\s*(\[|\{\s*$)/.test(text) || /\},\s*$/.test(text);
    const fix = isDocument
      ? "JSONL has one whole value per line: convert a JSON array with `jq -c '.[]'`"
      : 'write one JSON value per line';
    const reason = messageOf(error).replace(/ \(line 1 column \d+\)$/, '');
    throw lineError(name, line, `is not JSON: ${reason}`, fix);
  }
  return text.trimStart().startsWith('{') ? (value as Record<string, unknown>) : {};
}

/** The lines that are not in the table itself, end to end in packs. */
class LinePacks {
  readonly #packing: Packing;
  readonly #spool;
  /** Where each pack starts in the spool. */
  readonly #starts: number[] = [];

  constructor(packing: Packing) {
    this.#packing = packing;
    this.#spool = packing.spool();
  }

  add(bytes: Buffer): NonNullable<TableRow['data']> {
    const at = this.#spool.size;
    // The total is not known in advance, so packs double in size with each tenth of the allowed number.
    const packBytes = PACK_BYTES * 2 ** Math.floor((10 * this.#starts.length) / MAX_PACKS);
    let start = this.#starts.at(-1);
    if (start === undefined || at + bytes.length - start > packBytes) this.#starts.push((start = at));
    this.#spool.write(bytes);
    const sha256 = sha256Of(bytes);
    return { pack: this.#starts.length - 1, offset: at - start, size: bytes.length, sha256 };
  }

  async finish(): Promise<PackedObject[]> {
    const packs: PackedObject[] = [];
    for (const [n, start] of this.#starts.entries())
      packs.push(await this.#packing.hash(sliceFile(this.#spool, start, (this.#starts[n + 1] ?? this.#spool.size) - start)));
    return packs;
  }
}
