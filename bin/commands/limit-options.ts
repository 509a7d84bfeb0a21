import type { Command } from 'commander';

import { HOURS_EXAMPLE, hoursProblem } from '#contract/agent/hours.ts';
import { BANDWIDTH_MBIT, type LimitsChange, MAX_LIMIT_CORES, MAX_LIMIT_MIB } from '#contract/agent/machine-limits.ts';
import { badFlag, parseMiB } from '#sdk/client/run-flags/units.ts';

/** The flags with which a machine's user and an admin set the same limits. */
export type LimitOptions = Readonly<Partial<Record<Amount | Choice, string>>>;
type Amount = 'cores' | 'memory' | 'suspendedMemory' | 'disk' | 'bandwidth' | 'hours';
type Choice = 'paging' | 'ownerAny' | 'exec' | 'stayAwake' | 'metered' | 'modelsInUse';

const NONE = 'none';
const OR_NONE = `, or ${NONE} to remove the limit`;

export function withLimitOptions(command: Command): Command {
  return command
    .option('--cores <n>', `cores for shards and models${OR_NONE}`)
    .option('--memory <size>', `main memory for shards and models, such as 8G${OR_NONE}`)
    .option('--suspended-memory <size>', `main memory that suspended shards may keep, such as 4G; 0 to keep no shard${OR_NONE}`)
    .option('--paging <choice>', 'allow or forbid moving the memory of suspended shards to swap')
    .option('--disk <size>', `disk space for the caches and the files of running shards, such as 20G${OR_NONE}`)
    .option('--bandwidth <rate>', `speed of the agent’s downloads, and of its uploads, such as 20Mbit or 2MB/s${OR_NONE}`)
    .option('--metered <choice>', `allow or forbid work on a metered network, or ${NONE}; without an allow it is forbidden`)
    .option('--hours <hours>', `when to work, in the machine’s local time, such as '${HOURS_EXAMPLE}'${OR_NONE}`)
    .option('--stay-awake <choice>', `on to prevent idle sleep during its hours even without work, off to forbid that${OR_NONE}`)
    .option(
      '--owner-any <choice>',
      'allow or forbid jobs with `constraints.owner: any`, and the loading of models, while the machine is in use',
    )
    .option('--models-in-use <choice>', 'allow or forbid models while the machine is in use or on battery, even if no other can serve them')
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

/** In Mbit/s. As in curl and rsync, a bare `M` means bytes. */
function parseBandwidth(text: string): number {
  const [, amount, prefix = '', binary, unit = 'B'] = /^(\d+(?:\.\d+)?) ?([kmg])(i)?(bits?|b)?(?:\/s|ps)?$/i.exec(text.trim()) ?? [];
  const bits = Number(amount) * (binary ? 1024 : 1000) ** ('kmg'.indexOf(prefix.toLowerCase()) + 1) * (unit === 'B' ? 8 : 1);
  const [mbit, { min, max }] = [Math.round(bits / 1e3) / 1e3, BANDWIDTH_MBIT];
  if (mbit >= min && mbit <= max) return mbit;
  const problem = amount === undefined ? 'is not a rate with a unit' : `is not between ${min} and ${max} Mbit/s`;
  throw badFlag('--bandwidth', `${JSON.stringify(text)} ${problem}`, `write it like 20Mbit or 2MB/s${OR_NONE}`);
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
  const { cores, memory, suspendedMemory, paging, disk, hours, ownerAny, exec, stayAwake, bandwidth, metered, modelsInUse } = options;
  const unlessNone = <T>(text: string, parse: (text: string) => T): T | null => (text.toLowerCase() === NONE ? null : parse(text));
  return {
    ...(cores !== undefined && { cores: unlessNone(cores, parseCores) }),
    ...(memory !== undefined && { memoryMiB: unlessNone(memory, (text) => parseSize(text, '--memory')) }),
    ...(suspendedMemory !== undefined && { suspendedMemoryMiB: unlessNone(suspendedMemory, parseSuspendedMemory) }),
    ...(paging !== undefined && { paging: parseChoice(paging, '--paging') }),
    ...(disk !== undefined && { diskMiB: unlessNone(disk, (text) => parseSize(text, '--disk')) }),
    ...(bandwidth !== undefined && { bandwidthMbit: unlessNone(bandwidth, parseBandwidth) }),
    ...(metered !== undefined && { metered: unlessNone(metered, (text) => parseChoice(text, '--metered')) }),
    ...(modelsInUse !== undefined && { modelsInUse: parseChoice(modelsInUse, '--models-in-use') }),
    ...(hours !== undefined && { hours: unlessNone(hours, parseHours) }),
    ...(ownerAny !== undefined && { ownerAny: parseChoice(ownerAny, '--owner-any') }),
    ...(exec !== undefined && { exec: parseChoice(exec, '--exec') }),
    ...(stayAwake !== undefined && { stayAwake: unlessNone(stayAwake, parseStayAwake) }),
  };
}
