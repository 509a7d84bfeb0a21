import { readFile } from 'node:fs/promises';

import type { Command } from 'commander';

import { note, printJson, printTable } from '#bin/terminal/print.ts';
import { SERVER_KINDS } from '#contract/inference/model-kind.ts';
import { DEFAULT_SETTINGS, type SamplingDefaults } from '#contract/inference/model-settings.ts';
import { ConfigureModel, type ModelReport } from '#contract/inference/models.ts';
import { EFFORT_LEVELS } from '#contract/inference/reasoning-effort.ts';
import { GridError, messageOf } from '#runtime/errors.ts';

import { withGrid } from '../jobs/job-commands.ts';
import { parseNames } from '../name-lists.ts';
import { clientOf, type GridOptions } from '../settings.ts';

type SamplingKey = keyof SamplingDefaults;

type SettingKey =
  | 'context'
  | 'kind'
  | 'sequences'
  | 'kvCache'
  | 'system'
  | 'effort'
  | 'templateVariables'
  | 'template'
  | 'alias'
  | 'keepLoaded'
  | 'minReplicas'
  | 'fallback'
  | 'truncate'
  | 'drafts'
  | 'trustedOnly'
  | 'sites'
  | 'pools';
type SetOptions = GridOptions & { readonly [Key in SamplingKey | SettingKey]?: string };

const SAMPLING_FLAGS: Readonly<Record<SamplingKey, string>> = {
  temperature: '--temperature',
  topP: '--top-p',
  topK: '--top-k',
  minP: '--min-p',
  frequencyPenalty: '--frequency-penalty',
  presencePenalty: '--presence-penalty',
  repetitionPenalty: '--repetition-penalty',
};
const SAMPLING_KEYS = Object.keys(SAMPLING_FLAGS) as SamplingKey[];

const KINDS = `${SERVER_KINDS.join(', ')}, or auto for what the server reveals`;
const EFFORTS = `none, on, ${EFFORT_LEVELS.join(', ')}, or auto for the template’s own`;

/** The flag of each field of the request, and what it takes. */
const FLAGS: Readonly<Record<string, readonly [flag: string, takes: string]>> = {
  contextSize: ['--context', 'a number of tokens from 64 to 1048576, or auto'],
  kind: ['--kind', KINDS],
  sequences: ['--sequences', 'a number from 1 to 64, or auto'],
  kvCache: ['--kv-cache', 'f16, q8_0 or q4_0'],
  system: ['--system', 'a text of at most 100,000 characters, or none'],
  effort: ['--effort', EFFORTS],
  templateVariables: ['--template-variables', `an object such as '{"preserve_thinking":true}', or none; --effort controls reasoning`],
  template: ['--template', 'a file with a Jinja template of at most 100,000 characters, or none'],
  aliases: ['--alias', 'up to 32 model names separated by commas, or none'],
  keepLoaded: ['--keep-loaded', 'on or off'],
  minReplicas: ['--min-replicas', 'a number from 0 to 1000'],
  fallback: ['--fallback', 'the name of a model, or none'],
  truncate: ['--truncate', 'on or off'],
  drafts: ['--drafts', 'on or off'],
  trustedOnly: ['--trusted-only', 'on or off'],
  sites: ['--sites', 'up to 64 site names separated by commas, or any'],
  pools: ['--pools', 'names from `corpgrid pools` separated by commas, or any'],
};

export function modelSettingsCommand(models: Command): void {
  const set = withGrid(models.command('set').argument('<name>'))
    .description('change the settings of a model; without options, show them')
    .option('--context <tokens>', 'context size for prompt and completion together, or auto to choose one that fits the connected devices')
    .option('--kind <kind>', `for the model of a server or an upstream: ${KINDS}`)
    .option('--sequences <n>', 'parallel sequences per replica, or auto for the agent’s number or as many as fit')
    .option('--kv-cache <type>', 'KV cache type: f16, q8_0 or q4_0')
    .option('--system <text>', 'system prompt for conversations that do not begin with one, or none')
    .option('--effort <level>', `reasoning effort for requests that leave it out: ${EFFORTS}`)
    .option('--template-variables <json>', 'default variables for the chat template, as a JSON object, or none')
    .option('--template <file>', 'Jinja chat template that replaces the one in the model’s file, or none')
    .option('--alias <names>', 'further names for requests, separated by commas, or none; replaces the current aliases')
    .option('--keep-loaded <on|off>', 'keep one replica loaded while the model is idle')
    .option('--min-replicas <n>', 'keep this many replicas loaded at each coordinator; requests may add more')
    .option('--fallback <model>', 'the model that answers when no machine can serve this one, or none')
    .option('--truncate <on|off>', 'embed or rerank the start of an input that exceeds the context, instead of refusing it')
    .option('--drafts <on|off>', 'speculative decoding with drafts from the prompt, the output and the grammar; on by default')
    .option('--trusted-only <on|off>', 'run the model, whole or split, only on trusted devices')
    .option('--sites <names>', 'run the model only on devices of these sites, separated by commas, or any')
    .option('--pools <names>', 'run the model only on devices of these pools, separated by commas, or any');
  for (const flag of Object.values(SAMPLING_FLAGS)) set.option(`${flag} <number>`, 'default for requests that leave it out, or none');
  set.action(async (name: string, options: SetOptions) => {
    const change = changeOf({ ...options, ...(options.template && { template: await readTemplate(options.template) }) });
    const client = clientOf(options);
    const model = await (Object.keys(change).length === 0 ? client.model(name) : client.configureModel(name, change));
    if (change.minReplicas) note('note: a device holds at most one replica; `corpgrid models` shows how many are loaded');
    if (options.json) printJson(model);
    else
      printTable(
        ['MODEL', 'CONTEXT', 'SETTINGS'],
        [[model.name, model.isContextAssumed ? null : (model.contextSize?.toString() ?? null), settingsText(model) || 'defaults']],
      );
  });
}

/** @throws GridError BAD_CONFIGURATION for a file that cannot be read, or whose template cannot render a message */
async function readTemplate(file: string): Promise<string> {
  if (file === 'none') return file;
  const { ModelChat } = await import('#agent/inference/chat/model-chat.ts');
  try {
    const source = await readFile(file, 'utf8');
    ModelChat.checked(source, { controlNames: [], bos: '', eos: '', isSpaced: false });
    return source;
  } catch (error) {
    const fix = 'give a Jinja template, such as the chat_template.jinja of the model’s repository; Ollama’s Go templates do not work';
    throw new GridError('BAD_CONFIGURATION', `cannot use ${file} as a chat template: ${messageOf(error)}`, { path: '--template', fix });
  }
}

/** The settings that differ from the defaults, as the flags that set them. */
export function settingsText({ settings = DEFAULT_SETTINGS }: Partial<Pick<ModelReport, 'settings'>>): string {
  const { sequences, kvCache, sampling, aliases, keepLoaded, drafts, trustedOnly, sites, pools } = settings;
  const shortened = (text: string): string => text.replace(/(?<=^.{40}).+/su, '…');
  return [
    ...(settings.kind === undefined ? [] : [`--kind ${settings.kind}`]),
    ...(settings.serverContext === undefined ? [] : [`--context ${settings.serverContext}`]),
    ...(sequences === null ? [] : [`--sequences ${sequences}`]),
    ...(kvCache === DEFAULT_SETTINGS.kvCache ? [] : [`--kv-cache ${kvCache}`]),
    ...SAMPLING_KEYS.flatMap((key) => (sampling[key] === undefined ? [] : [`${SAMPLING_FLAGS[key]} ${sampling[key]}`])),
    ...(settings.system === undefined ? [] : [`--system ${JSON.stringify(shortened(settings.system))}`]),
    ...(settings.effort === undefined ? [] : [`--effort ${settings.effort}`]),
    ...(settings.templateVariables === undefined
      ? []
      : [`--template-variables '${shortened(settings.templateVariables.replaceAll(/\s+/g, ' '))}'`]),
    ...(settings.template === undefined ? [] : [`--template (${settings.template.length} characters)`]),
    ...(aliases.length === 0 ? [] : [`--alias ${aliases.join(',')}`]),
    ...(keepLoaded ? [settings.minReplicas ? `--min-replicas ${settings.minReplicas}` : '--keep-loaded on'] : []),
    ...(settings.fallback === undefined ? [] : [`--fallback ${settings.fallback}`]),
    ...(settings.truncate === true ? ['--truncate on'] : []),
    ...(drafts === false ? ['--drafts off'] : []),
    ...(trustedOnly === true ? ['--trusted-only on'] : []),
    ...(sites === undefined ? [] : [`--sites ${sites.join(',')}`]),
    ...(pools === undefined ? [] : [`--pools ${pools.join(',')}`]),
    ...(settings.baseLimits ?? []).map((base) => `(from ${base.model}: ${settingsText({ settings: { ...DEFAULT_SETTINGS, ...base } })})`),
  ].join(' ');
}

/** @throws GridError BAD_CONFIGURATION, naming the flag */
export function changeOf(options: Omit<SetOptions, keyof GridOptions>): ConfigureModel {
  const { context, sequences, kvCache, alias, keepLoaded, drafts, trustedOnly, sites, pools } = options;
  const { kind, effort, template, templateVariables } = options;
  const switchOf = (text: string): boolean | string => text === 'on' || (text === 'off' ? false : text);
  const numberOr = <T>(text: string, word: string, meaning: T): number | T =>
    text === word ? meaning : text.trim() === '' ? Number.NaN : Number(text);
  const sampling = SAMPLING_KEYS.flatMap((key) =>
    options[key] === undefined ? [] : [[key, numberOr(options[key], 'none', null)] as const],
  );
  const parsed = ConfigureModel.safeParse({
    ...(context !== undefined && { contextSize: numberOr(context, 'auto', 'auto') }),
    ...(kind !== undefined && { kind: kind === 'auto' ? null : kind }),
    ...(sequences !== undefined && { sequences: numberOr(sequences, 'auto', null) }),
    ...(kvCache !== undefined && { kvCache }),
    ...(sampling.length > 0 && { sampling: Object.fromEntries(sampling) }),
    ...(options.system !== undefined && { system: options.system === 'none' ? '' : options.system }),
    ...(effort !== undefined && { effort: effort === 'auto' ? null : effort }),
    ...(templateVariables !== undefined && { templateVariables: templateVariables === 'none' ? null : templateVariables }),
    ...(template !== undefined && { template: template === 'none' ? null : template }),
    ...(alias !== undefined && { aliases: alias === 'none' ? [] : alias.split(',') }),
    ...(keepLoaded !== undefined && { keepLoaded: switchOf(keepLoaded) }),
    ...(options.minReplicas !== undefined && { minReplicas: numberOr(options.minReplicas, 'none', 0) }),
    ...(options.fallback !== undefined && { fallback: options.fallback === 'none' ? null : options.fallback }),
    ...(options.truncate !== undefined && { truncate: switchOf(options.truncate) }),
    ...(drafts !== undefined && { drafts: switchOf(drafts) }),
    ...(trustedOnly !== undefined && { trustedOnly: switchOf(trustedOnly) }),
    ...(sites !== undefined && { sites: sites === 'any' ? [] : sites.split(',') }),
    ...(pools !== undefined && { pools: parseNames(pools, 'any', 'none') }),
  });
  if (parsed.success) return parsed.data;
  const { path: [field, key] = [], message = '' } = parsed.error.issues[0] ?? {};
  const [flag, takes] = FLAGS[String(field)] ?? [SAMPLING_FLAGS[key as SamplingKey], 'a number in its range, or none'];
  throw new GridError('BAD_CONFIGURATION', `invalid value for ${flag}: ${message}`, { path: flag, fix: `give ${takes}` });
}
