import type { Command } from 'commander';

import { HOURS_EXAMPLE, hoursProblem } from '#contract/agent/hours.ts';
import { type LimitsChange, MAX_LIMIT_CORES, MAX_LIMIT_MIB } from '#contract/agent/machine-limits.ts';
import { badFlag, parseMiB } from '#sdk/client/run-flags/units.ts';

/** The flags with which a machine's user and an admin set the same limits. */
export type LimitOptions = Readonly<
  Partial<Record<'cores' | 'memory' | 'suspendedMemory' | 'paging' | 'disk' | 'hours' | 'ownerAny' | 'exec' | 'stayAwake', string>>
>;

const NONE = 'none';
const OR_NONE = `, or ${NONE} to remove the limit`;

export function withLimitOptions(command: Command): Command {
  return command
    .option('--cores <n>', `cores for shards and models${OR_NONE}`)
    .option('--memory <size>', `main memory for shards and models, such as 8G${OR_NONE}`)
    .option('--suspended-memory <size>', `main memory that suspended shards may keep, such as 4G; 0 to keep no shard${OR_NONE}`)
    .option('--paging <choice>', 'allow or forbid moving the memory of suspended shards to swap')
    .option('--disk <size>', `disk space for the caches and the files of running shards, such as 20G${OR_NONE}`)
    .option('--hours <hours>', `when to work, in the machine’s local time, such as '${HOURS_EXAMPLE}'${OR_NONE}`)
    .option('--stay-awake <choice>', `on to prevent idle sleep during its hours even without work, off to forbid that${OR_NONE}`)
    .option('--owner-any <choice>', 'allow or forbid jobs with `constraints.owner: any` to run while the machine is in use')
    .option('--exec <choice>', 'allow or forbid `corpgrid exec` in the shards that the machine runs');
}

function parseCores(text: string): number {
  if (/^[1-9]\d{0,3}$/.test(text) && Number(text) <= MAX_LIMIT_CORES) return Number(text);
  throw badFlag('--cores', `${JSON.stringify(text)} is not a whole number from 1 to ${MAX_LIMIT_CORES}`, `write it like 4${OR_NONE}`);
}

function parseSize(text: string, flag: string): number {
  try {
    return parseMiB(text, flag, MAX_LIMIT_MIB);
  } catch (error) {
    throw badFlag(flag, (error as Error).message, `write it like 512M or 8G${OR_NONE}`);
  }
}

function parseSuspendedMemory(text: string): number {
  return /^0+ ?([KMGT]i?)?B?$/i.test(text.trim()) ? 0 : parseSize(text, '--suspended-memory');
}

function parseHours(text: string): string {
  const problem = hoursProblem(text);
  if (problem === null) return text.trim();
  throw badFlag('--hours', problem, `write them like '${HOURS_EXAMPLE}'${OR_NONE}`);
}

function parseStayAwake(text: string): 'on' | 'off' {
  if (text === 'on' || text === 'off') return text;
  throw badFlag('--stay-awake', `${JSON.stringify(text)} is neither on nor off`, `write on or off${OR_NONE}`);
}

/** @throws GridError BAD_CONFIGURATION */
export function parseChoice(text: string, flag: string): 'allow' | 'forbid' {
  if (text === 'allow' || text === 'forbid') return text;
  throw badFlag(flag, `${JSON.stringify(text)} is neither allow nor forbid`, `write ${flag} forbid or ${flag} allow`);
}

/**
 * The limits that the flags name; one that is to be removed is null.
 *
 * @throws GridError BAD_CONFIGURATION
 */
export function limitChangeOf(options: LimitOptions): LimitsChange {
  const { cores, memory, suspendedMemory, paging, disk, hours, ownerAny, exec, stayAwake } = options;
  const unlessNone = <T>(text: string, parse: (text: string) => T): T | null => (text.toLowerCase() === NONE ? null : parse(text));
  return {
    ...(cores !== undefined && { cores: unlessNone(cores, parseCores) }),
    ...(memory !== undefined && { memoryMiB: unlessNone(memory, (text) => parseSize(text, '--memory')) }),
    ...(suspendedMemory !== undefined && { suspendedMemoryMiB: unlessNone(suspendedMemory, parseSuspendedMemory) }),
    ...(paging !== undefined && { paging: parseChoice(paging, '--paging') }),
    ...(disk !== undefined && { diskMiB: unlessNone(disk, (text) => parseSize(text, '--disk')) }),
    ...(hours !== undefined && { hours: unlessNone(hours, parseHours) }),
    ...(ownerAny !== undefined && { ownerAny: parseChoice(ownerAny, '--owner-any') }),
    ...(exec !== undefined && { exec: parseChoice(exec, '--exec') }),
    ...(stayAwake !== undefined && { stayAwake: unlessNone(stayAwake, parseStayAwake) }),
  };
}
