import type { Command } from 'commander';

import { CLI } from '#bin/terminal/cli-name.ts';
import { print, printJson, printTable } from '#bin/terminal/print.ts';
import { sizeText } from '#contract/data/size-text.ts';
import { kindOf } from '#contract/inference/model-kind.ts';
import { problemsOf, whatWorks } from '#contract/inference/model-trial.ts';
import { type ModelReport, UPSTREAM_SIZE } from '#contract/inference/models.ts';
import { placementText } from '#contract/inference/replica-placement.ts';
import { MAX_STAGES } from '#contract/inference/split-plan.ts';

import { printResult } from '../../terminal/print.ts';
import { withGrid } from '../jobs/job-commands.ts';
import { arrivalsOf, untilLoaded, untilServing } from './load-model.ts';
import { modelSettingsCommand, settingsText } from './model-settings.ts';
import { pullCommand } from './pull/pull-command.ts';
import { clientOf, type GridOptions, parseWhole } from '../settings.ts';
import { printServer, serveCommand } from './serve-command.ts';
import { printSplit } from './split-plan.ts';

interface LoadOptions extends GridOptions {
  readonly device?: string;
  readonly split?: string;
  readonly wait?: boolean;
}

export function modelCommands(program: Command): void {
  const models = program.command('models').description('manage the models of the grid');
  withGrid(
    models.command('list', { isDefault: true }).description('list models, their memory requirements and the devices they fit on'),
  ).action(list);

  pullCommand(models, printModels);
  serveCommand(program, models);
  modelSettingsCommand(models);

  withGrid(models.command('load').argument('<name>').description('load a model now instead of on its first request'))
    .option('--device <id>', 'load it on this device, even if it is loaded elsewhere (default: the best device)')
    .option('--split <devices>', 'split it over this many devices until it is unloaded, even if it fits one')
    .option('--wait', 'show progress until the model is ready (default on a terminal, and with --split)')
    .option('--no-wait', 'return as soon as the load has started')
    .action(async (name: string, options: LoadOptions) => loadOrUnload(name, 'load', options));

  withGrid(models.command('unload').argument('<name>').description('unload a model to free its memory; the next request loads it again'))
    .option('--device <id>', 'unload it only from this device (default: all devices)')
    .action(async (name: string, options: LoadOptions) => loadOrUnload(name, 'unload', options));

  withGrid(
    models
      .command('rm')
      .argument('<name>')
      .description(
        'unload a model and delete the grid’s copy of its file, or its server; for an upstream, forget the model that it has replaced',
      ),
  ).action(async (name: string, options: GridOptions) => {
    const removed = await clientOf(options).deleteModel(name);
    const { offeredBy = [] } = removed;
    if (options.json) printJson(removed);
    else if (offeredBy.length > 0)
      print(`what the grid kept of ${name} is deleted; agents still serve their own model of that name: ${offeredBy.join(', ')}`);
    else print(`${name} is deleted and takes no more requests; devices keep their copies of the file until they need the space`);
  });
}

async function list(options: GridOptions): Promise<void> {
  const models = await clientOf(options).models();
  if (options.json) return printJson(models);
  if (models.length === 0)
    return print(`no models yet; add one with \`${CLI} models pull SOURCE\`, or start an agent with --models FILE.gguf`);
  printModels(models);
}

function printModels(models: readonly ModelReport[]): void {
  const hasSettings = models.some((m) => settingsText(m) !== '');
  const hasLoad = models.some(({ speed, queued }) => speed.samples + queued > 0);
  printTable(
    [
      'MODEL',
      'KIND',
      'FILE',
      'NEEDS',
      'CONTEXT',
      'READY',
      'FITS ON',
      ...(hasSettings ? ['SETTINGS'] : []),
      ...(hasLoad ? ['TOKENS/S', 'FIRST TOKEN', 'QUEUED'] : []),
    ],
    models.map((m) => [
      m.name,
      m.server
        ? m.kind === undefined
          ? 'server'
          : `${m.kind} (server)`
        : (m.kind ??
          (m.facts &&
            `${kindOf(m.facts)} (${m.facts.architecture}${m.adapter === null ? '' : ' + adapter'}${m.projector ? ' + projector' : ''})`)),
      // A model of an upstream has no file.
      m.size <= UPSTREAM_SIZE ? null : sizeText(m.size + (m.adapter?.size ?? 0) + (m.projector?.size ?? 0)),
      needsOf(m),
      contextOf(m),
      m.server && m.server.state !== 'ready'
        ? m.server.state
        : [`${m.replicas.filter((r) => r.state === 'ready').length} of ${m.replicas.length}`, ...arrivalsOf(m.replicas)].join(', '),
      m.stored
        ? fitsOn(m) || (m.split?.stages ? `${m.split.stages.length} devices together` : 'no connected device')
        : m.server
          ? null
          : 'devices that offer it',
      ...(hasSettings ? [settingsText(m) || null] : []),
      ...(hasLoad ? loadOf(m) : []),
    ]),
  );
  for (const model of models) printServer(model);
  for (const model of models) printTrial(model);
  for (const { name, replicas } of models) {
    const explained = replicas.filter(({ state, placement }) => state === 'ready' && placementText(placement) !== '');
    for (const [text, [first, ...others]] of Map.groupBy(
      explained,
      ({ engine, placement }) => `(${engine ?? 'CPU'}): ${placementText(placement)}`,
    ))
      print(`${name} on ${first?.device}${others.length === 0 ? '' : ` and ${others.length} more`} ${text}`);
  }
  for (const { waiting } of models) if (waiting) print(`\n${waiting.requests} queued, because ${waiting.reason}`);
  // The table has already said that a model without a plan fits nowhere.
  for (const model of models) if (model.split?.stages !== null || model.settings.split !== undefined) printSplit(model);
}

function printTrial({ name, trial, replicas, split }: ModelReport): void {
  if (trial === null && split === undefined) print(`${name} is tried when a device first loads it`);
  if (trial && whatWorks(trial) !== '') print(`${name} ${whatWorks(trial)}${trial.isRunning ? '; its trial is still running' : ''}`);
  for (const { message, fix } of trial ? problemsOf(name, trial) : []) print(`${message}\n  fix: ${fix}`);
  const failed = replicas.find(({ state, reason }) => state === 'failed' && !trial?.results.some(({ detail }) => detail === reason));
  if (failed?.reason !== undefined) print(`${name} is not loaded on ${failed.device}: ${failed.reason}`);
}

function loadOf({ speed: { tokensPerSecond, firstTokenMs }, queued }: ModelReport): (string | number | null)[] {
  return [tokensPerSecond?.toFixed(1) ?? null, firstTokenMs === null ? null : `${Math.round(firstTokenMs)} ms`, queued];
}

/** The memory that the model needs, as a range from one parallel sequence to the usual number of them. */
function needsOf({ needsBytes, minBytes }: ModelReport): string | null {
  if (needsBytes === null) return null;
  return [...new Set([sizeText(minBytes ?? needsBytes), sizeText(needsBytes)])].join(' to ');
}

function fitsOn({ fitsOn: devices, fitsGpusOf }: ModelReport): string {
  return devices.map((name) => (fitsGpusOf.includes(name) ? `${name} (GPU)` : name)).join(', ');
}

function contextOf({ contextSize, facts, isContextAssumed }: ModelReport): string | null {
  if (isContextAssumed === true) return null;
  const trained = facts?.contextLength ?? contextSize;
  return trained > contextSize ? `${contextSize} of ${trained}` : String(contextSize);
}

async function loadOrUnload(name: string, action: 'load' | 'unload', options: LoadOptions): Promise<void> {
  const split = options.split === undefined ? undefined : parseWhole(options.split, '--split', 1, MAX_STAGES);
  const client = clientOf(options);
  const started = await client.modelAction(name, action, { device: options.device, split });
  // Existing scripts rely on a load that returns at once.
  const waits = action === 'load' && (options.wait ?? (split !== undefined || process.stderr.isTTY));
  const model = waits ? await (started.server ? untilServing : untilLoaded)(client, started.name, options.device) : started;
  printResult(options, model, () => printModels([model]));
}
