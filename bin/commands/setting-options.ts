import { type Command, Option } from 'commander';
import type { ZodNumber } from 'zod';

import { HOURS_EXAMPLE, hoursProblem } from '#contract/agent/hours.ts';
import { OR_NONE } from '#contract/agent/machine-limits.ts';
import { MIB } from '#contract/primitives.ts';
import type { ChangeOf, Setting, Settings } from '#contract/setting.ts';
import { GridError, messageOf } from '#runtime/errors.ts';
import { badFlag, parseMiB, parsePriority, parseSeconds, parseWhole } from '#sdk/client/run-flags/units.ts';

import { parseNames } from './name-lists.ts';

export function withSettings(command: Command, settings: Settings): Command {
  for (const { kind, flag, help, helpOfNo } of Object.values(settings)) {
    command.addOption(kind === 'switch' ? new Option(flag, help).choices(['on', 'off']) : new Option(flag, help));
    if (kind === 'toggle') command.option(flag.replace('--', '--no-'), helpOfNo);
  }
  return command;
}

/** The key of a setting among the parsed options. */
export const optionOf = ({ flag }: Setting): string => new Option(flag).attributeName();

/** The settings that the flags name; one that is to be removed is null. @throws GridError if a value is invalid */
export function changeOf<T extends Settings>(settings: T, options: object): ChangeOf<T> {
  const change: Record<string, unknown> = {};
  for (const [name, setting] of Object.entries(settings)) {
    const given: unknown = Reflect.get(options, optionOf(setting));
    if (given !== undefined) change[name] = typeof given === 'string' ? parseSetting(setting, given) : given;
  }
  return change as ChangeOf<T>;
}

function parseSetting({ kind, schema, flag, reset }: Setting, text: string): unknown {
  const { minValue, maxValue } = schema as Partial<ZodNumber>;
  return reset?.test(text) ? null : PARSERS[kind]?.(text, flag.replace(/ .*/, ''), minValue ?? 0, maxValue ?? Infinity);
}

/** The parser of each kind of setting. Null for the kinds whose option yields a boolean or a list instead of a string. */
const PARSERS: Readonly<Record<Setting['kind'], ((text: string, flag: string, min: number, max: number) => unknown) | null>> = {
  toggle: null,
  hosts: null,
  switch: (text) => text === 'on',
  ban: (text, flag) => parseChoice(text, flag) === 'forbid',
  permission: parseChoice,
  pools: (text) => parseNames(text, 'any', 'none'),
  count: parseWhole,
  priority: parsePriority,
  bytes: (text, flag, _min, max) => parseMiB(text, flag, max / MIB) * MIB,
  cores(text, flag, min, max) {
    if (/^[1-9]\d*$/.test(text) && Number(text) <= max) return Number(text);
    throw badFlag(flag, `${JSON.stringify(text)} is not a whole number from ${min} to ${max}`, `write it like 4${OR_NONE}`);
  },
  mib(text, flag, min, max) {
    try {
      return min === 0 && /^0+ ?([KMGT]i?)?B?$/i.test(text.trim()) ? 0 : parseMiB(text, flag, max);
    } catch (error) {
      throw badFlag(flag, messageOf(error), `write it like 512M or 8G${OR_NONE}`);
    }
  },
  /** As in curl and rsync, a bare `M` means bytes. */
  mbit(text, flag, min, max) {
    const [, amount, prefix = '', binary, unit = 'B'] = /^(\d+(?:\.\d+)?) ?([kmg])(i)?(bits?|b)?(?:\/s|ps)?$/i.exec(text.trim()) ?? [];
    const bits = Number(amount) * (binary ? 1024 : 1000) ** ('kmg'.indexOf(prefix.toLowerCase()) + 1) * (unit === 'B' ? 8 : 1);
    const mbit = Math.round(bits / 1e3) / 1e3;
    if (mbit >= min && mbit <= max) return mbit;
    const problem = amount === undefined ? 'is not a rate with a unit' : `is not between ${min} and ${max} Mbit/s`;
    throw badFlag(flag, `${JSON.stringify(text)} ${problem}`, `write it like 20Mbit or 2MB/s${OR_NONE}`);
  },
  hours(text, flag) {
    const problem = hoursProblem(text);
    if (problem === null) return text.trim();
    throw badFlag(flag, problem, `write them like '${HOURS_EXAMPLE}'${OR_NONE}`);
  },
  onOff(text, flag) {
    if (text === 'on' || text === 'off') return text;
    throw badFlag(flag, `${JSON.stringify(text)} is neither on nor off`, `write on or off${OR_NONE}`);
  },
  cacheTime(text, flag, min, max) {
    const seconds = parseSeconds(text, flag, max / 86_400);
    if (seconds >= min) return seconds;
    const fix = 'give a duration such as 10m or 2h, or use --erase-after-job';
    throw new GridError('BAD_REQUEST', `${flag}: ${JSON.stringify(text)} is less than a minute`, { path: flag, fix });
  },
  weight(text, flag, min, max) {
    if (Number(text) >= min && Number(text) <= max) return Number(text);
    const fix = `give a number from ${min} to ${max}`;
    throw new GridError('BAD_REQUEST', `${flag}: ${JSON.stringify(text)} is not a valid weight`, { path: flag, fix });
  },
};

/** @throws GridError BAD_CONFIGURATION */
export function parseChoice(text: string, flag: string): 'allow' | 'forbid' {
  if (text === 'allow' || text === 'forbid') return text;
  throw badFlag(flag, `${JSON.stringify(text)} is neither allow nor forbid`, `write ${flag} forbid or ${flag} allow`);
}
