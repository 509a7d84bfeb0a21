import { existsSync } from 'node:fs';

import { type Command, Option } from 'commander';

import { type Progress, withHeartbeat } from '#bin/terminal/progress.ts';
import { AdapterScale } from '#contract/inference/adapted-model.ts';
import { libraryNameFix, withHubScheme } from '#contract/inference/hub-names.ts';
import { contextNote } from '#contract/inference/model-fit.ts';
import { type ModelReport, PullEngine, type PullModel } from '#contract/inference/models.ts';
import { listAfter } from '#contract/list-change.ts';
import { Quantization } from '#contract/inference/quantization.ts';
import { GridError } from '#runtime/errors.ts';
import { refuseUrl } from '#runtime/files/local-path.ts';
import type { GridClient } from '#sdk/client/grid-client.ts';

import { note, printResult } from '../../../terminal/print.ts';
import { withGrid } from '../../jobs/job-commands.ts';
import { clientOf, type GridOptions, parseWhole } from '../../settings.ts';
import { changeOf } from '../model-settings.ts';
import { followPull } from './follow-pull.ts';
import { followTrial } from './follow-trial.ts';
import { printPreview } from './pull-preview.ts';

interface PullOptions extends GridOptions {
  readonly name?: string;
  readonly sha256?: string;
  readonly base?: string;
  readonly scale?: number;
  readonly context?: string;
  readonly projector?: string | false;
  readonly quantize?: Quantization;
  readonly engine?: PullEngine;
  readonly trustedOnly?: string;
  readonly pools?: string;
  readonly dryRun?: boolean;
  readonly trial: boolean;
}

const REMOTE = /^(hf|https?):/i;
const SOURCES =
  '[hf:]OWNER/REPOSITORY[:QUANT][@REVISION], hf:OWNER/REPOSITORY/FILE.gguf[@REVISION], an http(s) address, a GGUF file or a safetensors folder';

export function pullCommand(models: Command, printModels: (models: readonly ModelReport[]) => void): void {
  withGrid(models.command('pull').argument('<source>', SOURCES))
    .description('add a model to the grid; devices download it from there')
    .option('--name <name>', 'model name used in requests (default: the name of the repository, file or folder)')
    .option('--quantize <type>', `store the weights as ${Quantization.options.join(', ')}, with llama.cpp’s quantizer`, parseQuantization)
    .addOption(
      new Option('--engine <name>', 'what runs an embedding model or a reranker; onnx is faster on CPUs').choices(PullEngine.options),
    )
    .option('--sha256 <hex>', 'expected SHA-256 of the file; for a multi-part or converted model, of the resulting file')
    .option('--context <tokens>', 'context size for prompt and completion together (default: up to 65536, as fits the connected devices)')
    .option('--base <model>', 'add the file as a LoRA adapter for this base model')
    .option('--scale <number>', 'scale of the adapter (default: 1)', parseScale)
    .option(
      '--projector <source>',
      'the projector (mmproj) file with which the model reads images: a file, a folder, an address or an hf: path',
    )
    .option('--no-projector', 'do not add the projector that a repository or a folder has for the model')
    .option('--trusted-only <on|off>', 'send it only to trusted devices, also for its trial')
    .option('--pools <names>', 'send it only to devices of these pools, separated by commas, or any')
    .option('--no-trial', 'send it to no device yet; its trial follows its first load')
    .option('--dry-run', 'read only the header of a remote model, and show its size and the devices that it would fit')
    .action(async (given: string, options: PullOptions) => {
      const source = sourceOf(given);
      if (!REMOTE.test(source)) refuseUrl(source, 'source');
      if (!REMOTE.test(String(options.projector))) refuseUrl(options.projector, '--projector');
      if (options.dryRun) return preview(source, options);
      const model = await withHeartbeat(`preparing to pull ${source}`, (progress) => pull(source, options, progress));
      printResult(options, model, () => printModels([model]));
      if (options.context === undefined) await explainContext(clientOf(options), model);
    });

  withGrid(models.command('cancel').argument('<name>'))
    .description('cancel the running pull of a model and delete its partial files')
    .action(cancel);
}

/** A path below an existing folder is local, so that a mistyped one does not pull an unrelated repository. */
function sourceOf(given: string): string {
  return existsSync(given.split('/', 1).join()) ? given : withHubScheme(given);
}

async function preview(source: string, options: PullOptions): Promise<void> {
  if (!REMOTE.test(source) || options.base !== undefined || typeof options.projector === 'string') {
    throw new GridError('BAD_CONFIGURATION', 'a dry run does not support a local file, an adapter or a separate projector', {
      path: '--dry-run',
      fix:
        (existsSync(source) ? undefined : libraryNameFix(source)) ??
        'give an hf: source or an http(s) address, without --base and --projector',
    });
  }
  const { quantize, engine, sha256 } = options;
  const wanted = { source, contextSize: contextOf(options), withProjector: options.projector !== false, quantize, engine, sha256 };
  const found = await withHeartbeat(`reading the header of ${source}`, () => clientOf(options).previewModel(wanted));
  const named = { ...found, name: options.name ?? found.name };
  printResult(options, named, printPreview);
  if ((options.trustedOnly ?? options.pools) !== undefined)
    note('note: a dry run shows all devices, whatever --trusted-only and --pools say');
}

/** The pull has succeeded, so a failure to get the note is not reported. */
async function explainContext(client: GridClient, { name }: ModelReport): Promise<void> {
  const fit = await client.modelFit(name, {}).catch(() => undefined);
  const text = fit && contextNote(name, fit);
  if (text !== undefined) note(`note: ${text}`);
}

async function cancel(name: string, options: GridOptions): Promise<void> {
  const client = clientOf(options);
  const running = (await client.pulls()).filter(({ state }) => state === 'downloading' || state === 'checking');
  const found = running.find((one) => one.name === name);
  if (found === undefined) {
    const fix = running.length === 0 ? {} : { fix: `give one of: ${running.map((one) => one.name).join(', ')}` };
    throw new GridError('NOT_FOUND', `this coordinator is not pulling ${name}`, { path: 'name', ...fix });
  }
  const report = await client.cancelPull(found.id);
  printResult(options, report, `the pull of ${name} is cancelled`);
}

function contextOf({ context }: PullOptions): number | undefined {
  return context === undefined ? undefined : parseWhole(context, '--context', 64, 1_048_576);
}

async function pull(source: string, options: PullOptions, progress: Progress): Promise<ModelReport> {
  const client = clientOf(options);
  const contextSize = contextOf(options);
  // Undefined fields are not sent.
  const { sha256, base, scale, quantize, engine } = options;
  const { trustedOnly, pools } = changeOf(options);
  const wanted = {
    source,
    name: options.name,
    sha256,
    contextSize,
    base,
    scale,
    quantize,
    engine,
    trustedOnly,
    pools: pools && listAfter([], pools),
  };
  const name = await addFile(client, options.projector === undefined ? wanted : { ...wanted, withProjector: false }, progress);
  if (typeof options.projector === 'string')
    await addFile(client, { source: sourceOf(options.projector), name, asProjector: true }, progress);
  const model = (await client.models()).find((m) => m.name === name);
  if (model === undefined) throw new GridError('NOT_FOUND', `the grid does not list ${name}; it was just deleted`);
  return options.trial ? followTrial(client, model, progress) : model;
}

/** Returns the model's name. */
async function addFile(client: GridClient, wanted: PullModel, progress: Progress): Promise<string> {
  return REMOTE.test(wanted.source)
    ? followPull(client, await client.pullModel(wanted), 'downloading to the coordinator', progress)
    : (await import('./upload-model.ts')).uploadModel(client, wanted, progress);
}

function parseQuantization(text: string): Quantization {
  const type = Quantization.safeParse(text.trim().toUpperCase());
  if (type.success) return type.data;
  throw new GridError('BAD_CONFIGURATION', `${JSON.stringify(text)} is not a type that weights can be converted to`, {
    path: '--quantize',
    fix: `give one of ${Quantization.options.join(', ')}`,
  });
}

function parseScale(text: string): number {
  const scale = AdapterScale.safeParse(text.trim() === '' ? Number.NaN : Number(text));
  if (scale.success) return scale.data;
  throw new GridError('BAD_CONFIGURATION', `${JSON.stringify(text)} is not a valid adapter scale`, {
    path: '--scale',
    fix: 'give a number from 0 to 16',
  });
}
