import type { Command } from 'commander';

import { sayJson } from '#bin/terminal/print.ts';
import { AdapterScale } from '#contract/inference/adapted-model.ts';
import type { ModelReport, PullModel, PullReport } from '#contract/inference/models.ts';
import { GridError } from '#runtime/errors.ts';
import type { GridClient } from '#sdk/client/grid-client.ts';

import { withGrid } from '../job-commands.ts';
import { clientOf, type GridOptions, parseWhole } from '../settings.ts';
import { followPull } from './follow-pull.ts';

interface PullOptions extends GridOptions {
  readonly name?: string;
  readonly sha256?: string;
  readonly base?: string;
  readonly scale?: number;
  readonly context?: string;
  readonly projector?: string | false;
}

const SOURCES =
  'hf:OWNER/REPOSITORY[:QUANT][@REVISION], hf:OWNER/REPOSITORY/FILE.gguf[@REVISION], an http(s) address, a GGUF file or a safetensors folder';

export function pullCommand(models: Command, sayModels: (models: readonly ModelReport[]) => void): void {
  withGrid(models.command('pull').argument('<source>', SOURCES))
    .description('add a model to the grid; devices download it from there')
    .option('--name <name>', 'model name used in requests (default: the name of the repository, file or folder)')
    .option('--sha256 <hex>', 'expected SHA-256 of the file; for a multi-part or converted model, of the resulting file')
    .option('--context <tokens>', 'context size for prompt and completion together (default: up to 65536, as fits the connected devices)')
    .option('--base <model>', 'add the file as a LoRA adapter for this base model')
    .option('--scale <number>', 'scale of the adapter (default: 1)', parseScale)
    .option('--projector <source>', 'the projector (mmproj) file with which the model reads images: a file, an address or an hf: path')
    .option('--no-projector', 'do not download the projector that an hf:OWNER/REPOSITORY has for the model')
    .action(async (source: string, options: PullOptions) => {
      const model = await pull(source, options);
      if (options.json) sayJson(model);
      else sayModels([model]);
    });
}

async function pull(source: string, options: PullOptions): Promise<ModelReport> {
  const client = clientOf(options);
  const contextSize = options.context === undefined ? undefined : parseWhole(options.context, '--context', 64, 1_048_576);
  // Undefined fields are not sent.
  const wanted = { source, name: options.name, sha256: options.sha256, contextSize, base: options.base, scale: options.scale };
  const name = await addFile(client, options.projector === undefined ? wanted : { ...wanted, withProjector: false });
  if (typeof options.projector === 'string') await addFile(client, { source: options.projector, name, asProjector: true });
  const model = ((await client.get('/api/models')) as ModelReport[]).find((m) => m.name === name);
  if (model === undefined) throw new GridError('NOT_FOUND', `the grid does not list ${name}; it was just deleted`);
  return model;
}

/** Returns the model's name. */
async function addFile(client: GridClient, wanted: PullModel): Promise<string> {
  return /^(hf|https?):/i.test(wanted.source)
    ? followPull(client, (await client.post('/api/models/pull', wanted)) as PullReport, 'downloading')
    : (await import('./upload-model.ts')).uploadModel(client, wanted);
}

function parseScale(text: string): number {
  const scale = AdapterScale.safeParse(text.trim() === '' ? Number.NaN : Number(text));
  if (scale.success) return scale.data;
  throw new GridError('BAD_CONFIGURATION', `${JSON.stringify(text)} is not a valid adapter scale`, {
    path: '--scale',
    fix: 'give a number from 0 to 16',
  });
}
