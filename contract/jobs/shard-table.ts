import { z } from 'zod';

import { Mode } from '#runtime/files/file-entry.ts';
import { pathProblem } from '#runtime/files/relative-path.ts';

import { InputLinks } from '../data/input-links.ts';
import { MAX_INLINE_SHARDS, MAX_SHARDS, MIB, OBJECT_LIMIT, ObjectRef, Sha256 } from '../primitives.ts';

/**
 * Shards from files, CSV and JSONL. The table is one object with a line of JSON for each shard, so a submission costs a few uploads
 * however many shards it has. The bytes of input files are in packs: objects that hold one file, or many small ones end to end.
 */

export const MAX_TABLE_BYTES = 1024 * MIB;
/** The size limit of one line of the table. Linux passes at most 128 KiB in one argument or variable, and 2 MiB in all. */
export const MAX_ROW_BYTES = 256 * 1024;
export const MAX_VALUE_BYTES = 100 * 1024;
export const MAX_COLUMNS = 256;
export const MAX_PACKS = MAX_INLINE_SHARDS;

/** The placeholders of a file that is placed in the working directory. */
export const FILE_NAMES: readonly string[] = ['file', 'name', 'stem', 'dir'];

/** The sources that can be combined, from the outermost loop to the innermost. */
export const SourceName = z.enum(['each', 'csv', 'jsonl', 'lines', 'grid', 'array']);
export type SourceName = z.infer<typeof SourceName>;

export const ShardTable = z.strictObject({
  object: ObjectRef.refine(({ size }) => size <= MAX_TABLE_BYTES, `the table is larger than ${MAX_TABLE_BYTES} bytes`),
  count: z.number().int().min(1).max(MAX_SHARDS),
  /** The names of each row's `values`. They become placeholders and environment variables. */
  columns: z.array(z.string().min(1).max(200)).max(MAX_COLUMNS).default([]),
  packs: z.array(ObjectRef).max(MAX_PACKS).default([]),
  /** True: a row's `data` becomes the file `path` in the working directory, with `FILE_NAMES` as placeholders. Otherwise it is standard input. */
  placeFiles: z.boolean().optional(),
  /** Set for a product of sources, and for `lines`. The columns of `lines` and `array` have variables of their own. */
  sources: z.array(SourceName).min(1).max(SourceName.options.length).optional(),
  /** Set if the first `columns` of the table come from a CSV file. The job's table as CSV starts with them, and has their delimiter. */
  csv: z.strictObject({ delimiter: z.string().regex(/^[^"\r\n]$/), columns: z.number().int().min(1).max(MAX_COLUMNS) }).optional(),
});
export type ShardTable = z.infer<typeof ShardTable>;

const Text = z.string().refine((text) => text.isWellFormed() && !text.includes('\0'), 'the text contains U+0000 or an unpaired surrogate');
const Offset = z.number().int().min(0).max(OBJECT_LIMIT);

export const TableRow = z.strictObject({
  /** One for each column. */
  values: z
    .array(
      Text.refine((text) => new TextEncoder().encode(text).length <= MAX_VALUE_BYTES, `a value is longer than ${MAX_VALUE_BYTES} bytes`),
    )
    .optional(),
  /** The line of the CSV or JSONL file, from 1. It names the input in reports. */
  line: z.number().int().positive().optional(),
  /** The relative path of the input file. */
  path: z
    .string()
    .superRefine((path, context) => {
      const message = pathProblem(path);
      if (message !== null) context.addIssue({ code: 'custom', message });
    })
    .optional(),
  executable: z.boolean().optional(),
  /** The file's permission bits, unless they are 644, or 755 with `executable`. */
  mode: Mode,
  /** The permission bits of the folders above the file, from the top, unless all are 755. */
  folderModes: z.array(Mode.unwrap()).optional(),
  /** With `placeFiles`: the links on the user's disk that lead to the file, or to those of the folder. */
  links: InputLinks.optional(),
  /** With `placeFiles`: `data` is a file set, which is extracted into the working directory. `path` is the folder that it contains. */
  extract: z.literal(true).optional(),
  /** For the key of `cache`: a hash of the order of the input's modification times, if the command compares them. */
  timeOrder: Sha256.optional(),
  /** Standard input, if it is short text. */
  text: z.string().optional(),
  /** The input's bytes: `size` bytes from `offset` in `packs[pack]`. An empty input needs no pack. */
  data: z.strictObject({ pack: z.number().int().nonnegative(), offset: Offset, size: Offset, sha256: Sha256 }).optional(),
});
export type TableRow = z.infer<typeof TableRow>;

/** Why a well-formed row does not fit its table, or null. */
export function rowProblem(
  { columns, packs, placeFiles }: ShardTable,
  { values = [], path, text, data, extract }: TableRow,
): string | null {
  if (values.length !== columns.length) return `it has ${values.length} values for ${columns.length} columns`;
  if (placeFiles === true && path === undefined) return 'it has no path';
  if (extract === true && (placeFiles !== true || data === undefined)) return '`extract` needs `data`, and a table with `placeFiles`';
  if (data === undefined) return null;
  if (text !== undefined && placeFiles !== true) return 'it has both text and data as standard input';
  const pack = packs[data.pack];
  if (pack === undefined) return `there is no pack ${data.pack}`;
  return data.size === 0 || data.offset + data.size > pack.size ? 'its data is empty or ends after its pack' : null;
}
