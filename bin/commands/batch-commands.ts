import { createReadStream, openAsBlob } from 'node:fs';
import { realpath, rm, stat } from 'node:fs/promises';
import path from 'node:path';
import { createInterface } from 'node:readline';

import type { Command } from 'commander';

import { EXIT, say, sayJson, sayTable } from '#bin/terminal/print.ts';
import { showFollowing } from '#bin/terminal/progress.ts';
import { GridError } from '#runtime/errors.ts';
import { follow } from '#sdk/client/follow.ts';
import { bytesOf, type GridClient } from '#sdk/client/grid-client.ts';
import { saveFile } from '#sdk/client/save-file.ts';

import { withGrid } from './job-commands.ts';
import { clientOf, type GridOptions, parseWhole } from './settings.ts';

/** What the OpenAI door says of a batch, as far as it is shown here. */
interface Batch {
  readonly id: string;
  readonly endpoint: string;
  readonly status: string;
  readonly request_counts: { readonly total: number; readonly completed: number; readonly failed: number };
  readonly errors: { readonly data: readonly { readonly line: number | null; readonly message: string }[] } | null;
  readonly output_file_id: string | null;
  readonly error_file_id: string | null;
}

interface RunOptions extends GridOptions {
  readonly endpoint?: string;
  readonly out?: string;
  readonly wait: boolean;
}

const OUT = 'folder for the answers: output.jsonl and, where some failed, errors.jsonl; files of these names there are replaced';

function answersIn(folder: string): { readonly output: string; readonly errors: string } {
  return { output: path.join(folder, 'output.jsonl'), errors: path.join(folder, 'errors.jsonl') };
}

const USUAL = '/v1/chat/completions';
const ENDS = new Set(['completed', 'failed', 'expired', 'cancelled']);

export function batchCommands(program: Command): void {
  const batches = program.command('batches').description('many requests to models, answered when there is room');
  withGrid(batches.command('list', { isDefault: true }).description('list them, with how far they are'))
    .option('--limit <n>', 'how many', '20')
    .action(async (options: GridOptions & { limit: string }) => {
      const limit = parseWhole(options.limit, '--limit', 1, 100);
      const { data } = (await clientOf(options).get(`/v1/batches?limit=${limit}`)) as { data: Batch[] };
      if (options.json) return sayJson(data);
      if (data.length === 0) return say('no batches yet; try: corpgrid batches run REQUESTS.jsonl --out ./answers');
      sayBatches(data);
    });

  withGrid(batches.command('run').argument('<file>', 'one request in each line, as OpenAI’s Batch API has them'))
    .description('answer all requests of a file')
    .option('--endpoint <path>', 'what they are for; left out: what the first one says')
    .option('--out <dir>', OUT)
    .option('--no-wait', 'answer as soon as the grid has it; `corpgrid batches results` fetches the answers later')
    .action(run);

  withGrid(batches.command('results').argument('<id>').description('fetch the answers of one that is over'))
    .requiredOption('--out <dir>', OUT)
    .action(async (id: string, options: GridOptions & { out: string }) => {
      const client = clientOf(options);
      const batch = (await client.get(`/v1/batches/${encodeURIComponent(id)}`)) as Batch;
      if (!ENDS.has(batch.status)) {
        throw new GridError('CONFLICT', `${lineOf(batch)}: its answers are handed out once it is over`, {
          fix: '`corpgrid batches` shows how far it is',
        });
      }
      await finish(client, batch, options);
    });

  withGrid(batches.command('cancel').argument('<id>').description('end one; what is answered is handed out')).action(
    async (id: string, options: GridOptions) =>
      sayBatch((await clientOf(options).post(`/v1/batches/${encodeURIComponent(id)}/cancel`)) as Batch, options),
  );
}

async function run(file: string, options: RunOptions): Promise<void> {
  if (!options.wait && options.out !== undefined) {
    throw new GridError('BAD_REQUEST', 'there are no answers yet when nobody waits for them', {
      path: '--out',
      fix: 'leave it away, and fetch them later with `corpgrid batches results ID --out DIR`',
    });
  }
  const client = clientOf(options);
  const isFile = await stat(file).then(
    (there) => there.isFile(),
    () => false,
  );
  if (!isFile) throw new GridError('BAD_REQUEST', `there is no file ${file}`, { path: 'file' });
  if (options.out !== undefined) await checkKept(file, options.out);
  const endpoint = options.endpoint ?? (await endpointOf(file));
  const form = new FormData();
  form.set('purpose', 'batch');
  form.set('file', await openAsBlob(file), path.basename(file));
  const { id } = (await client.postForm('/v1/files', form)) as { id: string };
  const order = { input_file_id: id, endpoint, completion_window: '24h' };
  const begun = (await client.post('/v1/batches', order)) as Batch;
  if (!options.wait) return sayBatch(begun, options);
  const look = async (): Promise<Batch> => (await client.get(`/v1/batches/${begun.id}`)) as Batch;
  const ended = await showFollowing(lineOf, (listener) => follow(look, ({ status }) => ENDS.has(status), listener));
  await finish(client, ended, options);
}

/** The address in the first line. What is wrong with that is said of the batch, as of all lines. */
async function endpointOf(file: string): Promise<string> {
  const lines = createInterface({ input: createReadStream(file) });
  try {
    for await (const line of lines) {
      if (line.trim() === '') continue;
      const { url } = JSON.parse(line) as { url?: unknown };
      return typeof url === 'string' ? url : USUAL;
    }
  } catch {
    return USUAL;
  } finally {
    lines.close();
  }
  return USUAL;
}

/** @throws GridError BAD_REQUEST when answers in this folder would take the place of the requests */
async function checkKept(requests: string, folder: string): Promise<void> {
  const kept = await realpath(requests);
  for (const file of Object.values(answersIn(folder))) {
    if ((await realpath(file).catch(() => null)) !== kept) continue;
    throw new GridError('BAD_REQUEST', `the answers would replace ${requests}, which holds the requests`, {
      path: '--out',
      fix: 'name another folder',
    });
  }
}

/** What there is to say and to fetch of a batch that is over. */
async function finish(client: GridClient, batch: Batch, options: GridOptions & { readonly out?: string }): Promise<void> {
  if (options.out !== undefined) await saveAnswers(client, batch, options.out);
  sayBatch(batch, options);
  if (batch.status !== 'completed' || batch.request_counts.failed > 0) process.exitCode = EXIT.failed;
}

async function saveAnswers(client: GridClient, { output_file_id: output, error_file_id: errors }: Batch, folder: string): Promise<void> {
  const files = answersIn(folder);
  const save = async (file: string, id: string): Promise<void> =>
    saveFile(file, bytesOf(await client.open(`/v1/files/${id}/content`)), '--out');
  if (output !== null) await save(files.output, output);
  if (errors !== null) await save(files.errors, errors);
  // Errors of another batch would pass for those of the answers that are new here.
  else if (output !== null) await rm(files.errors, { force: true });
}

function sayBatch(batch: Batch, { json }: GridOptions): void {
  if (json) return sayJson(batch);
  sayBatches([batch]);
  for (const { line, message } of batch.errors?.data ?? []) say(line === null ? message : `line ${line}: ${message}`);
}

function lineOf({ id, status, request_counts: { total, completed, failed } }: Batch): string {
  return `${id}: ${status}, ${completed} of ${total} answered${failed === 0 ? '' : `, ${failed} failed`}`;
}

function sayBatches(batches: readonly Batch[]): void {
  sayTable(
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
