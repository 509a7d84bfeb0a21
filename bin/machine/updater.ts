import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { readdir, realpath } from 'node:fs/promises';
import path from 'node:path';

import type { AgentUpdates } from '#agent/agent-options.ts';
import type { Transfer } from '#agent/bundle/transfer.ts';
import { engineFolder, type EngineName, ENGINES, isEngineInstalled, pinsOf } from '#agent/engines/engines.ts';
import { installEngine } from '#agent/engines/install-engine.ts';
import { type Machine, readMachine, releaseFolder, writeMachine } from '#agent/machine/machine-file.ts';
import { type StagedRelease, stageUpdate } from '#agent/machine/stage-release.ts';
import { checkAgent } from '#bin/service/check-agent.ts';
import { Installation, MAX_UPDATE_REASON_LENGTH, type UpdateMessage } from '#contract/agent/agent-update.ts';
import { messageOf } from '#runtime/errors.ts';
import type { Log } from '#runtime/observe/log.ts';
import { removeTree } from '#runtime/os/remove-tree.ts';

import { repairCommand, startFile } from './launchers.ts';
import { pinnedNodeIn } from './pinned-node.ts';
import { proxyNodes } from './proxy-service-files.ts';

/**
 * The update of a joined machine:
 *
 *   running ──update──▶ staged ──restart──▶ stopped ──▶ checking ──connected──▶ the new release starts
 *                                                          └──anything else──▶ the old release starts again
 *
 * The old release runs every step, and machine.json changes only after the new one has connected. A crash or a power cut at any earlier
 * point therefore starts the old release.
 */
export interface Updater extends AgentUpdates {
  /** Call once the agent holds its state folder. Removes the releases, Nodes and engines that are no longer used. */
  started(): void;
  /** Call once the agent has stopped. If it stopped for an update, this switches releases and does not return while an agent runs. */
  stopped(isForUpdate: boolean): Promise<void>;
}

const reasonOf = (error: unknown): string => messageOf(error).slice(0, MAX_UPDATE_REASON_LENGTH);

/** Undefined if the folder has no machine.json. `stop` stops the agent. */
export async function openUpdater(folder: string, log: Log, stop: () => void): Promise<Updater | undefined> {
  const machine = await readMachine(folder);
  if (machine === null) return undefined;
  const closed = new AbortController();
  const hasStarted = Promise.withResolvers<void>();
  /** Pruning and staging run one after the other. */
  let work = hasStarted.promise
    .then(() => prune(folder, machine, log))
    .then(() => repairCommand(folder))
    .catch((error: unknown) => log.warn({ error }, 'old releases were not removed'));
  let staged: { order: UpdateMessage; release: StagedRelease } | undefined;
  let restartingFor: typeof staged;

  async function stage(order: UpdateMessage, transfer: Omit<Transfer, 'signal'>, current: Machine): Promise<void> {
    staged = undefined;
    const release = await stageUpdate(folder, current, order.package, { ...transfer, signal: closed.signal });
    await installEngines(path.join(folder, releaseFolder(release.release)), { ...transfer, signal: closed.signal });
    staged = { order, release };
  }

  return {
    installation: Installation.parse(machine),
    receive(order, report, transfer) {
      const fail = (error: unknown): void => {
        log.warn({ reason: reasonOf(error) }, 'an update was refused');
        report({ type: 'updateState', id: order.id, state: 'failed', reason: reasonOf(error) });
      };
      if (order.type === 'update') {
        const done = (): void => report({ type: 'updateState', id: order.id, state: 'staged' });
        work = work.then(() => stage(order, transfer, machine).then(done, fail));
      } else if (staged?.order.id === order.id) {
        restartingFor = staged;
        stop();
      } else fail('the agent has not staged this update');
    },
    started: () => hasStarted.resolve(),
    async stopped(isForUpdate) {
      closed.abort();
      await work;
      if (isForUpdate && restartingFor !== undefined && (await switchRelease(folder, restartingFor.order, restartingFor.release, log)))
        await restart(folder);
    },
  };
}

/** Returns false if a signal has asked the agent to stop meanwhile. */
async function switchRelease(folder: string, { id, connectSeconds }: UpdateMessage, release: StagedRelease, log: Log): Promise<boolean> {
  const current = await readMachine(folder);
  if (current === null) return false;
  const { failedUpdate: _earlier, ...machine } = current;
  const interrupted = new AbortController();
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.once(signal, () => interrupted.abort());
  try {
    const args = [...machine.args, ...process.argv.slice(3)];
    await checkAgent({ entry: path.join(folder, release.entry), args, timeoutMs: connectSeconds * 1_000, signal: interrupted.signal });
    await writeMachine(folder, { ...machine, ...release });
    log.info({ release: release.release }, 'the agent was updated');
  } catch (error) {
    const reason = reasonOf(`rolled back: ${interrupted.signal.aborted ? 'the agent was stopped' : reasonOf(error)}`);
    log.warn({ release: release.release, reason }, 'the update failed');
    // A full disk must not keep the old release from starting.
    await writeMachine(folder, { ...machine, failedUpdate: { id, reason } }).catch(() => undefined);
  }
  return !interrupted.signal.aborted;
}

/** Replaces this process, so that its service manager or terminal notices nothing. On Windows it stays as the new one's parent. */
async function restart(folder: string): Promise<void> {
  const args = [startFile(folder), ...process.argv.slice(2)];
  if (process.platform !== 'win32') process.execve?.(process.execPath, [process.execPath, ...args]);
  const [code] = await once(spawn(process.execPath, args, { stdio: 'inherit' }), 'exit');
  process.exit(typeof code === 'number' ? code : 1);
}

/** Installs the new release's engine versions, throttled like the update's download, while the old release is still working. */
async function installEngines(release: string, download: Transfer): Promise<void> {
  // Downloads are slowed on a machine with a user (`isWatched`), so there a large engine waits for the first model that needs it.
  const preinstalled: readonly EngineName[] = download.pace?.bulk.isWatched === true ? ['cpu', 'libstdcxx', 'webgpu'] : ENGINES;
  for (const engine of preinstalled.filter(isEngineInstalled))
    if (existsSync(pinsOf(engine, release))) await installEngine(engine, { ...download, release });
}

async function prune(folder: string, { release }: Machine, log: Log): Promise<void> {
  const used = [path.join(folder, releaseFolder(release)), process.execPath, ...(await proxyNodes(folder)), ...ENGINES.map(engineFolder)];
  // The service and the command start an older Node first, if this one was fetched by an update.
  const nodes = existsSync(pinnedNodeIn(folder)) && process.execPath === (await realpath(pinnedNodeIn(folder))) ? [] : ['node'];
  for (const parent of ['releases', ...nodes, 'cache/engines'].map((name) => path.join(folder, name))) {
    for (const name of await readdir(parent).catch(() => [])) {
      const child = path.join(parent, name);
      if (used.some((file) => file === child || file.startsWith(child + path.sep))) continue;
      // On Windows the previous release is this process's parent, and its native libraries cannot be deleted until it ends.
      await removeTree(child).catch((error: unknown) => log.warn({ error }, 'old files were not removed'));
    }
  }
}
