import { createReadStream, openAsBlob } from 'node:fs';
import { realpath, rm, stat } from 'node:fs/promises';
import path from 'node:path';

import type { Command } from 'commander';

import { CLI } from '#bin/terminal/cli-name.ts';
import { EXIT, print, printJson, printTable } from '#bin/terminal/print.ts';
import { listenerOf, withProgress } from '#bin/terminal/progress.ts';
import { GridError } from '#runtime/errors.ts';
import type { Batch } from '#sdk/client/api/models.ts';
import { follow } from '#sdk/client/follow.ts';
import { bytesOf, type GridClient } from '#sdk/client/grid-client.ts';
import { readLines } from '#sdk/client/pack/read-lines.ts';
import { saveFile } from '#sdk/client/save-file.ts';

import { withGrid } from './job-commands.ts';
import { clientOf, type GridOptions, parseWhole } from '../settings.ts';

interface RunOptions extends GridOptions {
  readonly endpoint?: string;
  readonly out?: string;
  readonly wait: boolean;
}

const OUT_HELP = 'folder for output.jsonl and, if requests failed, errors.jsonl; existing files with these names are replaced';

function responseFilesIn(folder: string): { readonly output: string; readonly errors: string } {
  return { output: path.join(folder, 'output.jsonl'), errors: path.join(folder, 'errors.jsonl') };
}

const DEFAULT_ENDPOINT = '/v1/chat/completions';
const FINAL_STATUSES = new Set(['completed', 'failed', 'expired', 'cancelled']);

export function batchCommands(program: Command): void {
  const batches = program.command('batches').description('run batches of model requests on spare capacity');
  withGrid(batches.command('list', { isDefault: true }).description('list batches with their progress'))
    .option('--limit <n>', 'maximum number of batches to list', '20')
    .action(async (options: GridOptions & { limit: string }) => {
      const limit = parseWhole(options.limit, '--limit', 1, 100);
      const { data } = await clientOf(options).batches(limit);
      if (options.json) return printJson(data);
      if (data.length === 0) return print(`no batches yet; try: ${CLI} batches run REQUESTS.jsonl --out ./answers`);
      printBatches(data);
    });

  withGrid(batches.command('run').argument('<file>', 'a file with one request per line, in the format of OpenAI’s Batch API'))
    .description('run all requests of a file as a batch')
    .option('--endpoint <path>', 'endpoint of the requests (default: that of the first request)')
    .option('--out <dir>', OUT_HELP)
    .option('--no-wait', 'return once the batch is submitted; download the responses later with `corpgrid batches results`')
    .action(run);

  withGrid(batches.command('results').argument('<id>').description('download the responses of a finished batch'))
    .requiredOption('--out <dir>', OUT_HELP)
    .action(async (id: string, options: GridOptions & { out: string }) => {
      const client = clientOf(options);
      const batch = await client.batch(id);
      if (!FINAL_STATUSES.has(batch.status)) {
        throw new GridError('CONFLICT', `${lineOf(batch)}: its responses are available once it has finished`, {
          fix: '`corpgrid batches` shows its progress',
        });
      }
      await finish(client, batch, options);
    });

  withGrid(batches.command('cancel').argument('<id>').description('cancel a batch; completed responses stay available')).action(
    async (id: string, options: GridOptions) => printBatch(await clientOf(options).cancelBatch(id), options),
  );
}

async function run(file: string, options: RunOptions): Promise<void> {
  if (!options.wait && options.out !== undefined) {
    throw new GridError('BAD_REQUEST', 'responses cannot be downloaded without waiting for the batch', {
      path: '--out',
      fix: 'omit this option, and download them later with `corpgrid batches results ID --out DIR`',
    });
  }
  const client = clientOf(options);
  const isFile = await stat(file).then(
    (stats) => stats.isFile(),
    () => false,
  );
  if (!isFile) throw new GridError('BAD_REQUEST', `there is no file ${file}`, { path: 'file' });
  if (options.out !== undefined) await refuseOverwritingRequests(file, options.out);
  const endpoint = options.endpoint ?? (await endpointOf(file));
  const form = new FormData();
  form.set('purpose', 'batch');
  form.set('file', await openAsBlob(file), path.basename(file));
  const { id } = await client.addFile(form);
  const created = await client.createBatch({ input_file_id: id, endpoint, completion_window: '24h' });
  if (!options.wait) return printBatch(created, options);
  const poll = (): Promise<Batch> => client.batch(created.id);
  const ended = await withProgress((progress) => follow(poll, ({ status }) => FINAL_STATUSES.has(status), listenerOf(progress, lineOf)));
  await finish(client, ended, options);
}

/** The endpoint of the first request. If it is invalid, the gateway reports that with the batch's other errors. */
async function endpointOf(file: string): Promise<string> {
  try {
    for await (const lines of readLines({ name: file, bytes: createReadStream(file), warn: () => {} })) {
      const first = lines.find((line) => line.trim() !== '');
      if (first === undefined) continue;
      const { url } = JSON.parse(first) as { url?: unknown };
      return typeof url === 'string' ? url : DEFAULT_ENDPOINT;
    }
  } catch {
    // The gateway reports what is wrong with the file.
  }
  return DEFAULT_ENDPOINT;
}

/** @throws GridError BAD_REQUEST if the responses saved in this folder would overwrite the request file */
async function refuseOverwritingRequests(requests: string, folder: string): Promise<void> {
  const requestsPath = await realpath(requests);
  for (const file of Object.values(responseFilesIn(folder))) {
    if ((await realpath(file).catch(() => null)) !== requestsPath) continue;
    throw new GridError('BAD_REQUEST', `the responses would overwrite the request file ${requests}`, {
      path: '--out',
      fix: 'name another folder',
    });
  }
}

/** Reports a finished batch and downloads its results. */
async function finish(client: GridClient, batch: Batch, options: GridOptions & { readonly out?: string }): Promise<void> {
  if (options.out !== undefined) await saveAnswers(client, batch, options.out);
  printBatch(batch, options);
  if (batch.status !== 'completed' || batch.request_counts.failed > 0) process.exitCode = EXIT.failed;
}

async function saveAnswers(client: GridClient, { output_file_id: output, error_file_id: errors }: Batch, folder: string): Promise<void> {
  const files = responseFilesIn(folder);
  const save = async (file: string, id: string): Promise<void> => saveFile(file, bytesOf(await client.openFile(id)), '--out');
  if (output !== null) await save(files.output, output);
  if (errors !== null) await save(files.errors, errors);
  // Remove an earlier batch's error file, which would seem to belong to the new output.
  else if (output !== null) await rm(files.errors, { force: true });
}

function printBatch(batch: Batch, { json }: GridOptions): void {
  if (json) return printJson(batch);
  printBatches([batch]);
  for (const { line, message } of batch.errors?.data ?? []) print(line === null ? message : `line ${line}: ${message}`);
}

function lineOf({ id, status, request_counts: { total, completed, failed } }: Batch): string {
  return `${id}: ${status}, ${completed} of ${total} answered${failed === 0 ? '' : `, ${failed} failed`}`;
}

function printBatches(batches: readonly Batch[]): void {
  printTable(
    ['ID', 'FOR', 'STATE', 'ANSWERED', 'FAILED', 'LINES'],
    batches.map(({ id, endpoint, status, request_counts: counts }) => [
      id,
      endpoint,
      status,
      counts.completed,
      counts.failed,
      counts.total,
    ]),
  );
}
