import path from 'node:path';

import { CACHE_FOLDERS, type CacheName } from '#agent/bundle/caches.ts';
import type { AgentStatus } from '#agent/control/agent-status.ts';
import { readContribution } from '#agent/state/contribution.ts';
import { folderBytes } from '#agent/control/folder-bytes.ts';
import { changeLimits, readLimits, UNREADABLE_LIMITS } from '#agent/control/limits-file.ts';
import type { Cleaned } from '#agent/control/local-control.ts';
import { askAgent, type Verb } from '#agent/control/requests.ts';
import { openStateFolder } from '#agent/state/state-folder.ts';
import { limitLines, statusLines } from '#bin/terminal/agent-status-lines.ts';
import { CLI } from '#bin/terminal/cli-name.ts';
import { note, print, printJson } from '#bin/terminal/print.ts';
import { limitsNothing, MACHINE_SETTINGS } from '#contract/agent/machine-limits.ts';
import { sizeText } from '#contract/data/size-text.ts';
import { MIB } from '#contract/primitives.ts';
import { GridError } from '#runtime/errors.ts';
import { diskOf } from '#runtime/os/disk-space.ts';
import { removeTree } from '#runtime/os/remove-tree.ts';

import { findLocalAgent, type LocalAgent, type LocalOptions, notRunning, resumeCommand } from './find-local-agent.ts';
import { changeOf } from '../setting-options.ts';

const NO_REPLY = 'the agent does not answer: it is starting or frozen, or its disk is full';

/** Undefined if the agent does not run or does not answer. */
async function ask<Reply extends object>({ folder, isRunning }: LocalAgent, verb: Verb): Promise<Reply | undefined> {
  const reply = isRunning ? ((await askAgent(folder, verb)) as Reply | { error: string } | undefined) : undefined;
  if (reply === undefined || !('error' in reply)) return reply;
  throw new GridError('CONFLICT', `the agent could not carry out \`${verb}\`: ${reply.error}`, { fix: 'check its log, and try again' });
}

/** The status of an agent that does not answer, read from its state folder. */
async function storedStatus({ folder, paused, isRunning }: LocalAgent): Promise<AgentStatus> {
  const caches = {} as Record<CacheName, number>;
  for (const [name, place] of Object.entries(CACHE_FOLDERS)) caches[name as CacheName] = await folderBytes(path.join(folder, place));
  // One folder is inside the other.
  caches.bundles -= caches.builds;
  const workBytes = await folderBytes(path.join(folder, 'work'));
  const stored = await readLimits(folder);
  const limits = stored ?? {};
  return {
    state: isRunning && paused !== null ? 'paused' : 'offline',
    reason: (isRunning ? NO_REPLY : 'its agent is not running') + (stored === null ? `; ${UNREADABLE_LIMITS}` : ''),
    until: isRunning ? (paused?.until ?? null) : null,
    connected: false,
    running: [],
    models: [],
    disk: {
      usedBytes: Object.values(caches).reduce((sum, bytes) => sum + bytes, workBytes),
      caches,
      workBytes,
      limitBytes: limits.diskMiB === undefined ? null : limits.diskMiB * MIB,
      freeBytes: (await diskOf(folder)).free,
    },
    limits: limitsNothing(limits) ? [] : [limits],
    keepsAwake: false,
    contributed: await readContribution(folder, Date.now()),
  };
}

/** Fails after printing if the agent does not run, so that scripts can test for it. */
export async function showStatus(options: LocalOptions): Promise<void> {
  const agent = await findLocalAgent(options.state);
  const { name, device, paused } = agent;
  const status = (await ask<AgentStatus>(agent, 'status')) ?? (await storedStatus(agent));
  if (options.json === true) printJson({ name, device, paused, ...status });
  else for (const line of statusLines({ name, paused, resume: resumeCommand(options), now: Date.now() }, status)) print(line);
  if (!agent.isRunning) throw notRunning(agent.folder);
}

export async function setLimits(options: LocalOptions): Promise<void> {
  const change = changeOf(MACHINE_SETTINGS, options);
  const agent = await findLocalAgent(options.state);
  const { name, device, folder } = agent;
  const before = await readLimits(folder);
  const limits = Object.keys(change).length === 0 ? before : await changeLimits(folder, change);
  if (limits === null) {
    const fix = 'set the limits again, such as `corpgrid agent set --cores 4`, or `--cores none` for no limit';
    throw new GridError('BAD_CONFIGURATION', `limits.json in ${folder} cannot be read, so the agent takes no work`, { fix });
  }
  if (before === null) note('limits.json could not be read, so the limits that it had are lost');
  // The agent reads its limits before it answers, so they are in force when this command ends.
  const status = await ask<AgentStatus>(agent, 'status');
  const pools = status?.limits.filter(({ pool }) => pool !== undefined) ?? [];
  const admin = status?.limits.find((set) => set.admin === true);
  if (options.json === true) return printJson({ name, device, limits, admin, pools, applied: status !== undefined });
  for (const line of limitLines([limits, admin ?? {}, ...pools], status?.whileInUse)) print(line);
  if (status === undefined) note(agent.isRunning ? `the limits are saved, but ${NO_REPLY}` : 'the limits apply when the agent starts');
}

/** The folder's lock keeps an agent from starting meanwhile. */
async function cleanStopped(agent: LocalAgent): Promise<Cleaned> {
  const { disk } = await storedStatus(agent);
  const opened = await openStateFolder(agent.folder);
  try {
    for (const place of Object.values(CACHE_FOLDERS)) await removeTree(path.join(agent.folder, place));
  } finally {
    await opened.release();
  }
  return { freedBytes: disk.usedBytes, keptBytes: 0 };
}

export async function cleanCaches(options: LocalOptions): Promise<void> {
  const agent = await findLocalAgent(options.state);
  const cleaned = agent.isRunning ? await ask<Cleaned>(agent, 'clean') : await cleanStopped(agent);
  if (cleaned === undefined) throw new GridError('CONFLICT', NO_REPLY, { fix: 'try again, or stop the agent and run this command then' });
  if (options.json === true) return printJson({ name: agent.name, device: agent.device, ...cleaned });
  const kept = `; running work uses the other ${sizeText(cleaned.keptBytes)}, which can go after \`${CLI} agent pause\``;
  print(`freed ${sizeText(cleaned.freedBytes)}${cleaned.keptBytes > 0 ? kept : ''}`);
}
