import { createReadStream } from 'node:fs';
import { realpath, stat } from 'node:fs/promises';
import path from 'node:path';

import type { Command } from 'commander';

import { CLI } from '#bin/terminal/cli-name.ts';
import { movedLines } from '#bin/terminal/job-summary.ts';
import { EXIT, note, print, printJson, printTable } from '#bin/terminal/print.ts';
import { listenerOf, withProgress } from '#bin/terminal/progress.ts';
import { sizeText } from '#contract/data/size-text.ts';
import { FILE_LIMIT } from '#contract/inference/batch-limits.ts';
import { parseJson } from '#contract/json-value.ts';
import { GridError, nullIfNotFound } from '#runtime/errors.ts';
import { type Batch, BATCH_ENDPOINTS } from '#sdk/client/api/models.ts';
import { hasEnded, problemLines, progressMeter } from '#sdk/client/batches/progress.ts';
import {
  type Failure,
  failureLines,
  failureOf,
  isCut,
  linesOfFile,
  type ResponseBody,
  type ResponseLine,
} from '#sdk/client/batches/responses.ts';
import { follow } from '#sdk/client/follow.ts';
import { bytesOf, type GridClient } from '#sdk/client/grid-client.ts';
import { readLines } from '#sdk/client/pack/read-lines.ts';
import { textAt } from '#sdk/client/problem.ts';
import { badFlag } from '#sdk/client/run-flags/units.ts';

import type { TableOptions } from './batch-table.ts';
import { once, repeated, withGrid } from './job-commands.ts';
import { interruptible } from '../interruptible.ts';
import { clientOf, type GridOptions, parseWhole } from '../settings.ts';

interface RunOptions extends Omit<TableOptions, 'model' | 'limit' | 'maxTokens'> {
  readonly endpoint?: string;
  readonly out?: string;
  readonly model?: string;
  readonly limit?: string;
  readonly maxTokens?: string;
}

/** The fields of a request that ask for JSON. */
interface RequestLine {
  readonly custom_id: string;
  readonly body: { readonly response_format?: { type: string } | null; readonly text?: { format?: { type: string } | null } | null };
}

const OUT_HELP = 'folder for output.jsonl and, if requests failed, errors.jsonl; those of an earlier batch are removed';

function responseFilesIn(folder: string): { readonly output: string; readonly errors: string } {
  return { output: path.join(folder, 'output.jsonl'), errors: path.join(folder, 'errors.jsonl') };
}

const TABLE_FLAGS = [
  'model',
  'csv',
  'jsonl',
  'each',
  'exclude',
  'prompt',
  'ask',
  'choices',
  'schema',
  'query',
  'limit',
  'maxTokens',
  'truncate',
  'askAgain',
  'sameWeights',
  'mixedWeights',
  'allServers',
  'table',
] as const;

export function batchCommands(program: Command): void {
  const batches = program.command('batches').description('run batches of model requests on spare capacity');
  withGrid(batches.command('list', { isDefault: true }).description('list batches with their progress'))
    .option('--limit <n>', 'maximum number of batches to list', '20')
    .action(async (options: GridOptions & { limit: string }) => {
      const limit = parseWhole(options.limit, '--limit', 1, 100);
      const { data } = await clientOf(options).batches(limit);
      if (options.json) return printJson(data);
      if (data.length === 0) return print(`no batches yet; try: ${CLI} batches run --model NAME --csv FILE --prompt '{COLUMN}'`);
      printBatches(data);
    });

  withGrid(batches.command('run').argument('[file]', 'a file with one request per line, in the format of OpenAI’s Batch API'))
    .description('ask a model about each row of a table or each file, or run a file of requests')
    .option('--model <name>', 'model to ask about the rows of --csv or --jsonl, or the files of --each', once)
    .option('--csv <file>', 'table with a header; its columns are placeholders', once)
    .option('--jsonl <file>', 'file with a JSON object on each line; its fields are placeholders', once)
    .option(
      '--each <glob>',
      'text files or a folder of them, with the placeholders {text}, {file}, {name}, {stem} and {dir}; repeatable',
      repeated,
    )
    .option('--exclude <pattern>', 'omit these files of --each, as in .gitignore; repeatable', repeated)
    .option('--prompt <text>', 'what the model reads of a row, with placeholders such as {Text} (default for --each: {text})', once)
    .option('--ask <column=question>', 'question that follows the prompt, and the column of its answers; repeatable', repeated)
    .option('--choices <column=a,b>', 'allowed answers of a column, with double quotes around one that has a comma; repeatable', repeated)
    .option('--schema <file>', 'JSON Schema of an object; each field becomes a column')
    .option('--query <text>', 'query of a reranker')
    .option('--truncate', 'embed or rerank the start of a text that is longer than the context')
    .option('--all-servers', 'use all servers of the model, even if the grid cannot compare their weights (default: one of them)')
    .option('--same-weights', 'keep earlier answers without a question if the grid cannot identify the model’s weights')
    .option(
      '--mixed-weights',
      'like --same-weights, also if a server restarted during a run, or the answers differ in files, settings, model name or fingerprint',
    )
    .option('--ask-again', 'discard the earlier answers of these rows, also for later runs and for colleagues')
    .option('--limit <n>', 'ask only about the first rows')
    .option('--max-tokens <n>', 'longest answer, including its reasoning (default: 1024)')
    .option('--table <file>', 'write the table with the answers to this CSV or JSONL file (default: stdout)')
    .option('--endpoint <path>', 'endpoint of the requests (default: that of the first request)')
    .option('--out <dir>', OUT_HELP)
    .option(
      '--no-wait',
      'return once the batch is submitted; with --model, repeat the command later, and otherwise use `corpgrid batches results`',
    )
    .action((file: string | undefined, options: RunOptions) => (file === undefined ? runModel(options) : run(file, options)));

  withGrid(batches.command('results').argument('<id>').description('download the responses of a finished batch'))
    .requiredOption('--out <dir>', OUT_HELP)
    .action(async (id: string, options: GridOptions & { out: string }) => {
      const client = clientOf(options);
      const batch = await client.batch(id);
      if (!hasEnded(batch)) {
        throw new GridError('CONFLICT', `${id} is ${batch.status}: its responses are available once it has finished`, {
          fix: '`corpgrid batches` shows its progress',
        });
      }
      await finish(client, batch, options);
      if (batch.metadata?.['table'] !== undefined) note('these responses have no rows; for the table, repeat the command with --model');
    });

  withGrid(batches.command('cancel').argument('<id>').description('cancel a batch; completed responses stay available')).action(
    async (id: string, options: GridOptions) => printBatch(await clientOf(options).cancelBatch(id), options),
  );
}

async function runModel({ model, limit, maxTokens, ...options }: RunOptions): Promise<void> {
  if (model === undefined)
    throw new GridError('BAD_REQUEST', 'there is nothing to run', {
      fix: 'give --model with --csv, --jsonl or --each, or a file of requests',
    });
  if (options.out !== undefined) throw badFlag('--out', 'the answers of --model are one table', 'name its file with --table');
  if (options.endpoint !== undefined) throw badFlag('--endpoint', 'the kind of the model decides the endpoint', 'omit this option');
  const numbers = {
    limit: limit === undefined ? undefined : parseWhole(limit, '--limit', 1, 1e9),
    maxTokens: maxTokens === undefined ? undefined : parseWhole(maxTokens, '--max-tokens', 1, 1e6),
  };
  await (await import('./batch-table.ts')).runOnTable({ ...options, ...numbers, model });
}

async function run(file: string, options: RunOptions): Promise<void> {
  if (/\.[ct]sv$/i.test(file) || TABLE_FLAGS.some((name) => options[name] !== undefined)) {
    throw new GridError('BAD_REQUEST', `${file} would be read as a file of requests, which name their model and prompt themselves`, {
      fix: `for a table, write --model NAME --csv FILE --prompt '{COLUMN}'; put quotes around a pattern of --each`,
    });
  }
  if (!options.wait && options.out !== undefined) {
    throw new GridError('BAD_REQUEST', 'responses cannot be downloaded without waiting for the batch', {
      path: '--out',
      fix: 'omit this option, and download them later with `corpgrid batches results ID --out DIR`',
    });
  }
  const client = clientOf(options);
  const isFile = await stat(file).then(
    (stats) => !stats.isDirectory(),
    () => false,
  );
  if (!isFile) throw new GridError('BAD_REQUEST', `there is no file ${file}`, { path: 'file' });
  if (options.out !== undefined) await refuseOverwritingRequests(file, options.out);
  const { content, url } = await readRequests(file);
  const form = new FormData();
  form.set('purpose', 'batch');
  form.set('file', content, path.basename(file));
  const { id } = await client.addFile(form);
  const created = await client.createBatch({ input_file_id: id, endpoint: options.endpoint ?? url, completion_window: '24h' });
  if (!options.wait) return printBatch(created, options);
  const poll = (): Promise<Batch> => client.batch(created.id);
  const describe = progressMeter();
  const lineOf = (batch: Batch): string => `${batch.id}: ${batch.status}${batch.status === 'failed' ? '' : `, ${describe([batch])}`}`;
  await interruptible(async (signal) => {
    const wayBack = `\`${CLI} batches results ${created.id} --out DIR\` downloads the responses`;
    signal.addEventListener('abort', () => note(`the batch continues: ${wayBack}, and \`${CLI} batches cancel ${created.id}\` stops it`));
    await finish(client, await withProgress((progress) => follow(poll, hasEnded, listenerOf(progress, lineOf), { signal })), options);
  });
}

/** The file as UTF-8, and the endpoint of its first request. The gateway reports what is wrong with the requests. */
async function readRequests(file: string): Promise<{ readonly content: Blob; readonly url: string }> {
  const parts: Blob[] = [];
  let size = 0;
  let first: string | undefined;
  for await (const lines of readLines({ name: file, bytes: createReadStream(file) })) {
    first ??= lines.find((line) => line.trim() !== '');
    const part = new Blob([lines.join('\n'), '\n']);
    parts.push(part);
    size += part.size;
    if (size > FILE_LIMIT)
      throw new GridError('TOO_LARGE', `${file} is larger than ${sizeText(FILE_LIMIT)}`, { fix: 'split it into several files' });
  }
  return { content: new Blob(parts), url: textAt(parseJson(first ?? ''), 'url') ?? BATCH_ENDPOINTS.chat };
}

/** @throws GridError BAD_REQUEST if the responses saved in this folder would overwrite the request file */
async function refuseOverwritingRequests(requests: string, folder: string): Promise<void> {
  // A pipe has no real path.
  const requestsPath = await realpath(requests).catch(() => requests);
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
  const cut = await cutJson(client, batch);
  const failures = [...cut];
  for await (const line of linesOfFile<ResponseLine>(client, batch.error_file_id)) failures.push(failureOf(line));
  const { total, completed, failed } = batch.request_counts;
  const counts = { total, completed: completed - cut.length, failed: failed + cut.length };
  printBatch(options.json ? batch : { ...batch, request_counts: counts }, options);
  for (const line of failureLines(failures)) (options.json ? note : print)(line);
  if (batch.status !== 'completed' || counts.failed > 0) process.exitCode = EXIT.failed;
}

/** The API counts a response as a success even if it ends in the middle of the JSON that its request has asked for. */
async function cutJson(client: GridClient, batch: Batch): Promise<Failure[]> {
  if (batch.endpoint === BATCH_ENDPOINTS.embeddings || batch.endpoint === BATCH_ENDPOINTS.rerank) return [];
  const cut = new Map<string, ResponseBody>();
  for await (const { custom_id: id, response } of linesOfFile<ResponseLine>(client, batch.output_file_id))
    if (response !== null && isCut(response.body)) cut.set(id, response.body);
  const ids: string[] = [];
  async function compareRequests(): Promise<void> {
    for await (const { custom_id: id, body } of linesOfFile<RequestLine>(client, batch.input_file_id)) {
      const { type = 'text' } = body.response_format ?? body.text?.format ?? {};
      if (cut.has(id) && (type !== 'text' || cut.get(id)?.choices?.some(({ message }) => message?.tool_calls))) ids.push(id);
    }
  }
  // The user may have deleted the requests.
  if (cut.size > 0) await compareRequests().catch(nullIfNotFound);
  return ids.map((where) => ({ where, reason: 'the JSON was cut at `max_tokens` or the end of the context' }));
}

async function saveAnswers(client: GridClient, { output_file_id: output, error_file_id: errors }: Batch, folder: string): Promise<void> {
  const files = responseFilesIn(folder);
  const { removeTable, saveTable } = await import('./write-table.ts');
  const { signal } = new AbortController();
  async function save(file: string, id: string | null): Promise<void> {
    // The file of an earlier batch would seem to belong to this one.
    const moved = id === null ? removeTable(file) : saveTable(file, bytesOf(await client.openFile(id)), signal, { option: '--out' });
    for (const line of movedLines(await moved)) note(line);
  }
  await save(files.output, output);
  await save(files.errors, errors);
}

function printBatch(batch: Batch, { json }: GridOptions): void {
  if (json) return printJson(batch);
  printBatches([batch]);
  for (const line of problemLines(batch)) print(line);
}

function printBatches(batches: readonly Batch[]): void {
  printTable(
    ['ID', 'FOR', 'STATE', 'ANSWERED', 'FAILED', 'LINES'],
    batches.map(({ id, endpoint, metadata, status, request_counts: counts }) => [
      id,
      metadata?.['name'] ?? endpoint,
      status,
      counts.completed,
      counts.failed,
      counts.total,
    ]),
  );
}
