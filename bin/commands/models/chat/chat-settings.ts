import { parseWhole } from '#bin/commands/settings.ts';
import { EFFORT_LEVELS } from '#contract/inference/reasoning-effort.ts';
import { NO_TOKEN_LIMIT } from '#contract/inference/sampling.ts';
import { GridError } from '#runtime/errors.ts';

/** A setting of `corpgrid chat`: the flag `--NAME` and the command `/set NAME`. */
export interface ChatSetting {
  readonly name: string;
  readonly description: string;
  /** The field of the chat completion request. */
  readonly field: string;
  /** @throws GridError that names `path` */
  readonly parse: (text: string, path: string) => number | string;
}

const EFFORTS = ['none', ...EFFORT_LEVELS];

function invalid(text: string, path: string, expected: string): GridError {
  return new GridError('BAD_CONFIGURATION', `${JSON.stringify(text)} is not a valid value`, { path, fix: `give ${expected}` });
}

const numberUpTo =
  (max: number): ChatSetting['parse'] =>
  (text, path) => {
    if (/^(?:\d+\.?\d*|\.\d+)$/.test(text) && Number(text) <= max) return Number(text);
    throw invalid(text, path, `a number from 0 to ${max}`);
  };

const wholeNumber =
  (min: number, max: number): ChatSetting['parse'] =>
  (text, path) =>
    parseWhole(text, path, min, max);

function effort(text: string, path: string): string {
  if (EFFORTS.includes(text)) return text;
  throw invalid(text, path, `one of ${EFFORTS.join(', ')}`);
}

export const CHAT_SETTINGS: readonly ChatSetting[] = [
  {
    name: 'temperature',
    field: 'temperature',
    parse: numberUpTo(2),
    description: 'sampling temperature, 0 to 2; 0 always takes the likeliest token',
  },
  { name: 'top-p', field: 'top_p', parse: numberUpTo(1), description: 'sample from the likeliest tokens that add up to this probability' },
  {
    name: 'top-k',
    field: 'top_k',
    parse: wholeNumber(0, 1_000_000),
    description: 'sample from this many of the likeliest tokens; 0 is all',
  },
  { name: 'min-p', field: 'min_p', parse: numberUpTo(1), description: 'drop tokens below this share of the likeliest token’s probability' },
  { name: 'seed', field: 'seed', parse: wholeNumber(0, 0xffff_ffff), description: 'seed of the sampler' },
  {
    name: 'max-tokens',
    field: 'max_tokens',
    parse: wholeNumber(1, NO_TOKEN_LIMIT),
    description: 'limit of a reply, reasoning included (default: the rest of the context)',
  },
  {
    name: 'reasoning',
    field: 'reasoning_effort',
    parse: effort,
    description: `reasoning effort: ${EFFORTS.join(', ')} (default: the model’s own)`,
  },
];
