import { readFile } from 'node:fs/promises';
import path from 'node:path';
import { isDeepStrictEqual } from 'node:util';

import { join } from '#agent/grid-membership.ts';
import { writeDurably } from '#runtime/os/durable-file.ts';
import { readMembership } from '#agent/state/enrol.ts';
import { openStateFolder } from '#agent/state/state-folder.ts';
import { lineWarnings, printWarnings } from '#bin/advice/doubtful-settings.ts';
import { agentCommand } from '#bin/commands/agent/agent-command.ts';
import { adminLimitsOf, CONFIGURATION_FILE, RESTART_SERVICE, SERVICE, WAITS_FOR_ADMIN } from '#bin/commands/agent/system-agent.ts';
import { parseOptionsOf, textOption } from '#bin/service/service-arguments.ts';
import { note, print } from '#bin/terminal/print.ts';
import { GridError } from '#runtime/errors.ts';
import { loadOrCreateKey } from '#runtime/identity/keys.ts';
import { trustSystemAuthorities } from '#runtime/net/system-authorities.ts';
import { removeTree } from '#runtime/os/remove-tree.ts';
import { STATE_FOLDER } from '#runtime/programs/locations.js';
import { checkGridUrls } from '#sdk/client/grid-client.ts';

import { differingMarks, MachineMarks, readMarks } from './machine-marks.ts';
import { readWindowsMarks } from './windows/marks.ts';
import { readSettingsText } from './windows/settings.ts';

/** The fix for each refused option. Every user can read the agent's arguments, and the machine's user could undo `--owner-any`. */
const REFUSED_OPTIONS: Readonly<Record<string, string>> = {
  '--token': 'set CORPGRID_TOKEN instead',
  '--url': 'set CORPGRID_URL instead',
  '--pin': 'set CORPGRID_PIN instead',
  '--owner-any': 'set CORPGRID_OWNER_ANY instead',
  '--state': `mount another disk at ${path.dirname(STATE_FOLDER)} instead`,
};

export interface Enrolment {
  readonly stateFolder: string;
  /** The hardware and system ids that distinguish this machine from a clone of its disk. */
  readonly marks: MachineMarks;
  /** The settings of the configuration file. */
  readonly environment: NodeJS.ProcessEnv;
  /** The options of `corpgrid agent`. */
  readonly args: readonly string[];
}

/**
 * Makes sure that the state folder holds an identity of this very machine:
 *
 *   state folder                  with URL and token               without
 *   enrolled on this machine      kept                             kept
 *   not enrolled                  enrols                           waits
 *   made on another machine       is emptied, and then enrols      waits, and changes nothing
 *
 * @returns what the machine waits for; null once it is enrolled
 * @throws GridError if a setting is invalid or the enrolment fails
 */
export async function ensureIdentity({ stateFolder, marks, environment, args }: Enrolment): Promise<string | null> {
  const given = parseOptionsOf(agentCommand, args);
  for (const [flag, fix] of Object.entries(REFUSED_OPTIONS)) {
    if (given.has(flag)) throw new GridError('BAD_CONFIGURATION', `the service does not accept ${flag}`, { path: 'CORPGRID_OPTIONS', fix });
  }
  // Throws for an invalid limit before the token is spent.
  adminLimitsOf(environment);

  const file = path.join(stateFolder, 'machine-marks.json');
  const known = await readStoredMarks(file);
  const differing = differingMarks(known, marks);
  if (differing.length === 0 && (await readMembership(stateFolder)) !== null) {
    if (!isDeepStrictEqual({ ...known, ...marks }, known)) await writeDurably(file, JSON.stringify({ ...known, ...marks }));
    return null;
  }
  const urls = environment['CORPGRID_URL'];
  const token = environment['CORPGRID_TOKEN'];
  if (!urls || !token) {
    const missing = `set ${urls ? '' : 'CORPGRID_URL and '}CORPGRID_TOKEN in ${CONFIGURATION_FILE}`;
    if (differing.length === 0) return `this machine has not joined a grid: ${missing}`;
    return `the stored identity is that of another machine (different: ${differing.join(', ')}); to give this one its own, ${missing}`;
  }
  const [url, ...more] = checkGridUrls(urls);
  if (differing.length > 0) await removeTree(stateFolder);
  const folder = await openStateFolder(stateFolder);
  try {
    // The marks are written before the key, which stays after a failed enrolment and may then be cloned too.
    await writeDurably(file, JSON.stringify(marks));
    const address = { url, more, pin: environment['CORPGRID_PIN'] || undefined };
    await join(stateFolder, loadOrCreateKey(folder.keys, 'device'), { ...address, token, name: textOption(given, '--name') });
  } catch (cause) {
    if (!(cause instanceof GridError) || !/^--(?:url|pin|token)$/.test(cause.path ?? '')) throw cause;
    // The admin has written variables, not flags.
    const variable = `CORPGRID_${cause.path?.slice(2).toUpperCase()}`;
    throw new GridError(cause.code, cause.message, { path: variable, ...(cause.fix !== undefined && { fix: cause.fix }), cause });
  } finally {
    await folder.release();
  }
  return null;
}

async function readStoredMarks(file: string): Promise<MachineMarks> {
  try {
    return MachineMarks.parse(JSON.parse(await readFile(file, 'utf8')));
  } catch (cause) {
    if ((cause as NodeJS.ErrnoException).code === 'ENOENT') return {};
    throw new GridError('BAD_CONFIGURATION', `${file} cannot be read`, { fix: `remove ${path.dirname(file)}, and set a new token`, cause });
  }
}

/**
 * Runs as root before each start of the service, with the token in its environment. It gives up root before it opens the agent's files or
 * the network, and Linux then still denies the service's user its memory and its environment. On Windows it runs as the service.
 */
export async function enrolMachine(args: readonly string[]): Promise<void> {
  const isWindows = process.platform === 'win32';
  const marks = isWindows ? readWindowsMarks() : await readMarks();
  const text = isWindows ? readSettingsText() : readFile(CONFIGURATION_FILE, 'utf8');
  printWarnings(lineWarnings(CONFIGURATION_FILE, await text.catch(() => '')));
  process.setgroups?.([]);
  process.setgid?.(SERVICE);
  process.setuid?.(SERVICE);
  if ((process.env['CORPGRID_PIN'] || 'none') === 'none') trustSystemAuthorities();
  const waitsFor = await ensureIdentity({ stateFolder: STATE_FOLDER, marks, environment: process.env, args });
  if (waitsFor !== null) {
    note(`corpgrid: ${waitsFor}, and run ${RESTART_SERVICE}`);
    process.exitCode = WAITS_FOR_ADMIN;
    return;
  }
  print(`this machine is the device ${(await readMembership(STATE_FOLDER))?.device}`);
}
