import { stat } from 'node:fs/promises';
import path from 'node:path';

import type { Command } from 'commander';

import { readGgufHeader } from '#agent/inference/gguf-header.ts';
import { createProgress } from '#bin/terminal/progress.ts';
import { say, sayJson, sayTable } from '#bin/terminal/print.ts';
import { showFollowing } from '#bin/terminal/progress.ts';
import { AdapterScale } from '#contract/inference/adapted-model.ts';
import { kindOf } from '#contract/inference/model-kind.ts';
import { ModelName, type ModelReport, type PullReport } from '#contract/inference/models.ts';
import { MODEL_LIMIT } from '#contract/primitives.ts';
import { GridError } from '#runtime/errors.ts';
import { follow } from '#sdk/client/follow.ts';
import type { GridClient } from '#sdk/client/grid-client.ts';
import { type CutFile, cutFile, uploadParts } from '#sdk/client/upload-parts.ts';

import { withGrid } from './job-commands.ts';
import { clientOf, type GridOptions, parseWhole } from './settings.ts';

const GIB = 1024 ** 3;

interface PullOptions extends GridOptions {
  readonly name?: string;
  readonly sha256?: string;
  readonly base?: string;
  readonly scale?: number;
  readonly context?: string;
}

type Wanted = PullOptions & { readonly contextSize: number | undefined };

interface LoadOptions extends GridOptions {
  readonly device?: string;
}

export function modelCommands(program: Command): void {
  const models = program.command('models').description('manage the models of the grid');
  withGrid(
    models.command('list', { isDefault: true }).description('list models, their memory requirements and the devices they fit on'),
  ).action(list);

  withGrid(models.command('pull').argument('<source>', 'hf:OWNER/REPOSITORY/FILE.gguf[@REVISION], an http(s) address or a local file'))
    .description('add a model file to the grid; devices download it from there')
    .option('--name <name>', 'model name used in requests (default: the file name)')
    .option('--sha256 <hex>', 'expected SHA-256 of the file')
    .option(
      '--context <tokens>',
      'context size for prompt and completion together (default: 4096, or the model’s training context if smaller)',
    )
    .option('--base <model>', 'add the file as a LoRA adapter for this base model')
    .option('--scale <number>', 'scale of the adapter (default: 1)', parseScale)
    .action(pull);

  withGrid(models.command('load').argument('<name>').description('load a model now instead of on its first request'))
    .option('--device <id>', 'load it on this device, even if it is loaded elsewhere (default: the best device)')
    .action(async (name: string, options: LoadOptions) => act(name, 'load', options));

  withGrid(models.command('unload').argument('<name>').description('unload a model to free its memory; the next request loads it again'))
    .option('--device <id>', 'unload it only from this device (default: all devices)')
    .action(async (name: string, options: LoadOptions) => act(name, 'unload', options));

  withGrid(models.command('rm').argument('<name>').description('unload a model and delete the grid’s copy of its file')).action(
    async (name: string, options: GridOptions) => {
      const removed = (await clientOf(options).remove(`/api/models/${encodeURIComponent(name)}`)) as { offeredBy?: string[] };
      const { offeredBy = [] } = removed;
      if (options.json) sayJson(removed);
      else if (offeredBy.length > 0)
        say(`the grid’s copy of ${name} is deleted; it is still served from the agents’ own files: ${offeredBy.join(', ')}`);
      else say(`${name} is deleted and takes no more requests; devices keep their copies of the file until they need the space`);
    },
  );
}

async function list(options: GridOptions): Promise<void> {
  const models = (await clientOf(options).get('/api/models')) as ModelReport[];
  if (options.json) return sayJson(models);
  if (models.length === 0)
    return say('no models yet; add one with `corpgrid models pull SOURCE`, or start an agent with --models FILE.gguf');
  sayModels(models);
}

function sayModels(models: readonly ModelReport[]): void {
  sayTable(
    ['MODEL', 'KIND', 'FILE', 'NEEDS', 'CONTEXT', 'READY', 'FITS ON'],
    models.map((m) => [
      m.name,
      m.facts && `${kindOf(m.facts)} (${m.facts.architecture}${m.adapter === null ? '' : ' + adapter'})`,
      gib(m.size + (m.adapter?.size ?? 0)),
      m.needsBytes === null ? null : gib(m.needsBytes),
      contextOf(m),
      `${m.replicas.filter((r) => r.state === 'ready').length} of ${m.replicas.length}`,
      m.stored ? fitsOn(m) || 'no connected device' : 'where the file lies',
    ]),
  );
}

function fitsOn({ fitsOn: devices, fitsGpusOf }: ModelReport): string {
  return devices.map((name) => (fitsGpusOf.includes(name) ? `${name} (GPU)` : name)).join(', ');
}

function contextOf({ contextSize, facts }: ModelReport): string {
  const trained = facts?.contextLength ?? contextSize;
  return trained > contextSize ? `${contextSize} of ${trained}` : String(contextSize);
}

function gib(bytes: number): string {
  return bytes < GIB / 10 ? `${(bytes / 1024 ** 2).toFixed(1)} MiB` : `${(bytes / GIB).toFixed(1)} GiB`;
}

async function act(name: string, action: 'load' | 'unload', options: LoadOptions): Promise<void> {
  const body = options.device === undefined ? {} : { device: options.device };
  const model = (await clientOf(options).post(`/api/models/${encodeURIComponent(name)}/${action}`, body)) as ModelReport;
  if (options.json) sayJson(model);
  else sayModels([model]);
}

async function pull(source: string, options: PullOptions): Promise<void> {
  const client = clientOf(options);
  const contextSize = options.context === undefined ? undefined : parseWhole(options.context, '--context', 64, 1_048_576);
  const isRemote = source.startsWith('hf:') || /^https?:/i.test(source);
  const name = isRemote
    ? await pullRemote(client, source, { ...options, contextSize })
    : await addLocal(client, source, { ...options, contextSize });
  const model = ((await client.get('/api/models')) as ModelReport[]).find((m) => m.name === name);
  if (model === undefined) throw new GridError('NOT_FOUND', `the grid does not list ${name}; it was just deleted`);
  if (options.json) sayJson(model);
  else sayModels([model]);
}

async function pullRemote(client: GridClient, source: string, { name, sha256, contextSize, base, scale }: Wanted): Promise<string> {
  // What is undefined is not sent.
  const body = { source, name, sha256, contextSize, base, scale };
  return untilThere(client, (await client.post('/api/models/pull', body)) as PullReport, 'downloading');
}

/** Reports progress until the pull has finished. */
async function untilThere(client: GridClient, { id }: PullReport, doing: string): Promise<string> {
  const poll = async (): Promise<PullReport> => (await client.get(`/api/models/pulls/${encodeURIComponent(id)}`)) as PullReport;
  const report = await showFollowing(
    (pull: PullReport) => pullLine(pull, doing),
    (listener) => follow(poll, ({ state }) => state === 'done' || state === 'failed', listener),
  );
  if (report.state === 'failed') {
    const code = report.code === 'BAD_MODEL' ? report.code : 'MODEL_FAILED';
    throw new GridError(code, report.reason ?? 'the model could not be pulled', report.fix === null ? {} : { fix: report.fix });
  }
  return report.name;
}

function pullLine({ state, received, size }: PullReport, doing: string): string {
  if (state === 'checking') return 'verifying the checksum';
  const of = size === null ? '' : ` of ${gib(size)} (${Math.floor((100 * received) / size)} %)`;
  return `${doing} ${gib(received)}${of}`;
}

function parseScale(text: string): number {
  const scale = AdapterScale.safeParse(text.trim() === '' ? Number.NaN : Number(text));
  if (scale.success) return scale.data;
  throw new GridError('BAD_CONFIGURATION', `${JSON.stringify(text)} is not a valid adapter scale`, {
    path: '--scale',
    fix: 'give a number from 0 to 16',
  });
}

async function addLocal(
  client: GridClient,
  file: string,
  { name: given, sha256: expected, contextSize, base, scale }: Wanted,
): Promise<string> {
  const there = await stat(file).catch(() => null);
  if (there === null || !there.isFile()) {
    throw new GridError('BAD_REQUEST', `there is no file ${file}`, {
      path: 'source',
      fix: 'give hf:OWNER/REPOSITORY/FILE.gguf, an http(s) address, or a .gguf file on this machine',
    });
  }
  if (there.size > MODEL_LIMIT) throw new GridError('TOO_LARGE', `a model file can be at most ${gib(MODEL_LIMIT)}`, { path: 'source' });
  if (scale !== undefined && base === undefined) {
    throw new GridError('BAD_REQUEST', 'a scale applies only to an adapter', {
      path: '--scale',
      fix: 'give the adapter’s base model with --base',
    });
  }
  // All this before gigabytes are read and sent for nothing. Only the grid knows whether an adapter fits its model.
  const name = nameFor(file, given);
  if (base === undefined) checkModelFile(file);
  if ((await client.whoami()).role !== 'admin') {
    throw new GridError('FORBIDDEN', 'adding a model requires an admin key', { fix: 'ask an administrator of the grid' });
  }
  const { file: ref, parts } = await sendFile(client, file, there.size, expected);
  const model = { name, file: ref, contextSize, base, scale };
  if (parts.length > 1) return untilThere(client, (await client.post('/api/models/parts', { ...model, parts })) as PullReport, 'joining');
  await client.postLong('/api/models', model);
  return name;
}

/** For an agent a bad file is a failure of the model. Here it is bad input. */
function checkModelFile(file: string): void {
  try {
    readGgufHeader(file);
  } catch (error) {
    if (!(error instanceof GridError) || error.code !== 'MODEL_FAILED') throw error;
    throw new GridError('BAD_MODEL', error.message, { fix: 'use a complete, unmodified model file in GGUF format', cause: error });
  }
}

function nameFor(file: string, given: string | undefined): string {
  const name = ModelName.safeParse(given ?? path.basename(file).replace(/\.gguf$/i, ''));
  if (name.success) return name.data;
  throw new GridError('BAD_REQUEST', `invalid model name: ${name.error.issues[0]?.message}`, {
    path: '--name',
    fix: 'choose another name, such as --name Qwen/Qwen3-8B',
  });
}

/** @throws GridError HASH_MISMATCH before anything is sent */
async function sendFile(client: GridClient, file: string, size: number, expected: string | undefined): Promise<CutFile> {
  const progress = createProgress();
  const show = (done: string) => (bytes: number) => progress.update(`${done} ${gib(bytes)} of ${gib(size)}`);
  try {
    const cut = await cutFile(file, size, { onRead: show('read') });
    const { sha256 } = cut.file;
    if (expected !== undefined && expected !== sha256) {
      throw new GridError('HASH_MISMATCH', `the file's SHA-256 is ${sha256}`, { path: '--sha256' });
    }
    await uploadParts(client, file, cut, show('uploaded'));
    return cut;
  } finally {
    progress.end();
  }
}
