import type { Command } from 'commander';

import { note } from '#bin/terminal/print.ts';
import { hoursDoubt, hoursProblem } from '#contract/agent/hours.ts';
import { shellWord } from '#runtime/os/shell-word.ts';
import { IS_SYSTEM_PACKAGE } from '#runtime/programs/locations.js';

import { respelled } from './foreign-paths.ts';
import { VARIABLE_NAMES } from './variable-names.ts';

/** Warnings about settings that are ignored, or that may mean something else than intended. */

const PREFIX = /^corp_?grid_?/i;
/** The variables that an agent sets for a shard. They get no warning, because a shard may run the CLI. */
const SHARD_VARIABLE = /^CORPGRID_(?:SHARDS?|INDEX|FILE|NAME|STEM|WORKER|CHECKPOINT_DIR|PARAM_\w*)$/;
/** Options whose path need not exist, so no error would reveal that it is written for another operating system. */
const DESTINATIONS = ['out', 'output', 'table', 'data', 'state'];

const fullName = (name: string): string => `CORPGRID_${name}`;

function hoursWarnings(setting: string, hours: unknown): string[] {
  const doubt = typeof hours === 'string' && hoursProblem(hours) === null ? hoursDoubt(hours) : null;
  return doubt === null ? [] : [`the hours in ${setting} are ambiguous: ${doubt}`];
}

/** Null if the variable resembles no setting, and so may be the user's own. */
async function adviceFor(variable: string, flags: readonly string[]): Promise<string | null> {
  const { nearest } = await import('#contract/unknown-fields.ts');
  const name = variable.replace(PREFIX, '').toUpperCase();
  const alike = VARIABLE_NAMES.filter((known) => Math.abs(known.length - name.length) <= 2);
  const meant = nearest(name, alike) ?? VARIABLE_NAMES.find((known) => known === `LIMIT_${name}` || name.endsWith(`_${known}`));
  const flag = `--${name.toLowerCase().replaceAll('_', '-')}`;
  if (flags.includes(flag) && !VARIABLE_NAMES.includes(name)) return `use the option ${flag}`;
  if (meant !== undefined) return `did you mean ${fullName(meant)}?`;
  const family = VARIABLE_NAMES.filter((known) => known.startsWith(`${name.split('_')[0]}_`));
  return family.length === 0 ? null : `there are ${family.map(fullName).join(', ')}`;
}

/**
 * @param flags the options of the command that reads the environment
 * @param isConfiguration whether the environment is the agent's configuration file, which has no variables of the user's own
 */
export async function variableWarnings(
  environment: NodeJS.ProcessEnv,
  flags: readonly string[],
  isConfiguration: boolean,
): Promise<string[]> {
  const warnings = isConfiguration ? hoursWarnings(fullName('LIMIT_HOURS'), environment['CORPGRID_LIMIT_HOURS']) : [];
  for (const variable of Object.keys(environment)) {
    if (VARIABLE_NAMES.some((name) => fullName(name) === variable)) continue;
    const isOurs = isConfiguration
      ? PREFIX.test(variable) || VARIABLE_NAMES.includes(variable)
      : PREFIX.test(variable) && !SHARD_VARIABLE.test(variable);
    // Windows ignores the case of names.
    if (!isOurs || (process.platform === 'win32' && variable !== variable.toUpperCase())) continue;
    const advice = (await adviceFor(variable, flags)) ?? (isConfiguration ? 'docs/reference/configuration.md lists them' : null);
    if (advice !== null) warnings.push(`${variable} is not a setting, and is ignored; ${advice}`);
  }
  return warnings;
}

/** The lines of a systemd EnvironmentFile that name a setting but do not set it. Values may be secret, and are not quoted. */
export function lineWarnings(file: string, text: string): string[] {
  if (text.includes('\0')) return [`${file} is ignored, because it is not UTF-8; save it as UTF-8`];
  const lineOf = new Map<string, number>();
  return text.split(/\r\n?|\n/).flatMap((line, n) => {
    const name = /^[^#;=]*?(CORPGRID_\w+)/.exec(line)?.[1];
    if (name === undefined) return [];
    if (!/^[ \t]*\w+[ \t]*=/.test(line))
      return `line ${n + 1} of ${file} is ignored; write ${name}=VALUE, with no export or invisible character`;
    const earlier = lineOf.get(name);
    lineOf.set(name, n + 1);
    return earlier === undefined ? [] : `line ${earlier} of ${file} is ignored, because line ${n + 1} sets ${name} again`;
  });
}

export function printWarnings(warnings: readonly string[]): void {
  for (const warning of warnings) note(`warning: ${warning}`);
}

/** Warns of the options and the environment of the command that is about to run. */
export async function warnOfSettings(called: Command): Promise<void> {
  const options = called.opts<Record<string, unknown>>();
  // The coordinator that started this agent has warned already.
  if (options['tied'] === true) return;
  const isAgent = called.name() === 'agent';
  const isConfiguration = IS_SYSTEM_PACKAGE && ['agent', 'doctor', 'enrol'].includes(called.name());
  const flags = isAgent || called.name() === 'up' ? called.options.flatMap(({ long }) => long ?? []) : [];
  const limits = isAgent && !IS_SYSTEM_PACKAGE ? Object.keys(process.env).filter((name) => name.startsWith('CORPGRID_LIMIT_')) : [];
  const paths = DESTINATIONS.flatMap((name) =>
    [options[name]].flat().map((given) => ({ name, given: typeof given === 'string' ? given : '' })),
  );
  printWarnings([
    ...(await variableWarnings(process.env, flags, isConfiguration)),
    ...limits.map(
      (name) => `${name} is ignored, because only the Debian package and the MSI read it; set limits with \`corpgrid agent set\``,
    ),
    ...hoursWarnings('--hours', options['hours']),
    ...paths
      // A capture expands the tilde of an output itself.
      .filter(
        ({ name, given }) => respelled(given) !== given && !(name === 'output' && options['capture'] === true && given.startsWith('~/')),
      )
      .map(({ name, given }) => `--${name} ${given} is taken literally; did you mean ${shellWord(respelled(given))}?`),
  ]);
}
