import type { JobSpec } from '#contract/jobs/job-spec.ts';
import { placeholdersIn } from '#contract/jobs/placeholders.ts';
import { templatesOf } from '#contract/jobs/shard-command.ts';
import { MAX_VALUE_BYTES, type ShardTable } from '#contract/jobs/shard-table.ts';
import { GridError } from '#runtime/errors.ts';

import { counted, sizeText } from '../amounts.ts';
import { readJsonl } from '../jsonl-table.ts';
import type { Packing } from '../packing.ts';
import { noteVariables } from '../pack-stdin.ts';
import { lineError, readLines, type RowSource } from '../read-lines.ts';
import { type ReadRows, type RowSink, TableWriter } from '../table-writer.ts';

/** The shard sources that are text files with a row for each shard. */

const ROW_FORMATS = ['csv', 'jsonl', 'lines'] as const;
type RowFormat = (typeof ROW_FORMATS)[number];

export interface RowFile {
  readonly format: RowFormat;
  readonly name: string;
}

type Job = Parameters<typeof templatesOf>[0] & Pick<JobSpec, 'kind'> & { readonly shards: object };

/** The job's files of rows, as it names them. */
export function rowFilesOf(shards: object): RowFile[] {
  const names: Partial<Record<RowFormat, string>> = shards;
  return ROW_FORMATS.flatMap((format) => (names[format] === undefined ? [] : { format, name: names[format] }));
}

export async function readRows(packing: Packing, job: Job, format: RowFormat, source: RowSource, table: RowSink): Promise<ReadRows> {
  if (format === 'lines') return readList(packing, source, table);
  const used = [...new Set(templatesOf(job).flatMap(placeholdersIn))];
  const wanted = used.filter((name) => name !== 'shard' && name !== 'shards');
  if (format === 'csv') {
    const read = await (await import('../csv-table.ts')).readCsv(packing, source, wanted, table);
    const taken = read.columns.find((column) => used.includes(column) && !wanted.includes(column));
    if (taken === undefined) return read;
    throw new GridError('BAD_SPEC', `${source.name} has a column "${taken}", but {${taken}} is built in`, { fix: 'rename the column' });
  }
  return readJsonl(packing, source, table, {
    // With a module, a line is only standard input: braces in existing job files must keep their meaning.
    wanted: job.run === undefined ? [] : wanted,
    // A module and a persistent worker get a whole record, which they may hash or count.
    lineEnd: job.kind === 'process' && job.worker === undefined ? '\n' : '',
    usesPacks: !('each' in job.shards),
  });
}

/** The table of a job whose only source is this file. */
export async function packRowFile(
  packing: Packing,
  job: Job,
  format: RowFormat,
  source: RowSource,
): Promise<ReadRows & { readonly table: ShardTable }> {
  const writer = new TableWriter(packing, source.name);
  const read = await readRows(packing, job, format, source, writer);
  const table = await writer.finish('row', read.columns, read.packs);
  return { ...read, table: format === 'lines' ? { ...table, sources: [format] } : { ...table, ...(read.csv && { csv: read.csv }) } };
}

/** One row for each line that is not blank, as with xargs. The line is the value as it was typed. */
async function readList(packing: Packing, source: RowSource, table: RowSink): Promise<ReadRows> {
  let line = 0;
  for await (const lines of readLines(source)) {
    for (const text of lines) {
      line += 1;
      if (Buffer.byteLength(text) > MAX_VALUE_BYTES)
        throw lineError(source.name, line, `is longer than ${sizeText(MAX_VALUE_BYTES)}`, 'write one value on each line');
      if (text.includes('$')) noteVariables(packing, text);
      if (text.trim() !== '') table.add({ values: [text] });
    }
    packing.step = `reading ${source.name}: ${counted(table.count, 'line')}`;
    await packing.pause();
  }
  if (table.count === 0) throw new GridError('BAD_SPEC', `${source.name} is empty`, { fix: 'write one line for each shard' });
  return { columns: ['line'], packs: [] };
}
