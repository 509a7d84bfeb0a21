import { spawn, type ChildProcess } from 'node:child_process';
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';

import { findSandbox } from '#agent/sandbox/find-sandbox.ts';
import { commandsOffText } from '#bin/terminal/commands-off.ts';
import { note } from '#bin/terminal/print.ts';
import type { Coordinator } from '#coordinator/coordinator.ts';
import { backoffMs } from '#runtime/actor/backoff.ts';
import { GridError } from '#runtime/errors.ts';

import { nodeFlags } from '../../launcher/node-flags.js';
import { type AccessOptions, ownerAccessOf } from '../access-options.ts';
import { installForSandbox } from '../agent/install-for-sandbox.ts';
import { ROOT } from '../settings.ts';

/** The delay before an agent is restarted. */
const BACKOFF = { minMs: 500, maxMs: 30_000 };

export interface LocalAgentOptions {
  readonly coordinator: Pick<Coordinator, 'enrolmentToken' | 'tls'>;
  readonly url: string;
  readonly dataFolder: string;
  readonly level: string;
  /** The result of `accessArguments`. */
  readonly access: readonly string[];
  /** The result of `warnIfCommandsAreOff`. */
  readonly hasWarned: boolean;
}

/** The agent's options for hosts and folders. Its owner is the admin, so by default it adds no limit to theirs. @throws GridError */
export function accessArguments(options: AccessOptions & { readonly withAgent?: boolean }): string[] {
  const { allowHost = process.platform === 'linux' ? ['*'] : [], share = [] } = options;
  if (options.withAgent !== true && (options.allowHost ?? options.share) !== undefined) {
    const fix = 'add --with-agent; the hosts of a tenant are set with `corpgrid tenants set NAME --allow-host`';
    throw new GridError('BAD_CONFIGURATION', '--allow-host and --share are options of the local agent', { fix });
  }
  ownerAccessOf(options);
  return [...allowHost.map((host) => `--allow-host=${host}`), ...share.map((folder) => `--share=${folder}`)];
}

/** Installs the sandbox that the agent will use, and tells the user if it runs no commands. Returns whether it did; never rejects. */
export async function warnIfCommandsAreOff(): Promise<boolean> {
  // Elsewhere the agent's log reports it: a self-test on Windows changes access lists.
  if (process.platform !== 'linux') return false;
  const { sandbox, problem } = await findSandbox({ installForSandbox, leavesCgroup: true });
  if (!sandbox.takesPrograms) note(commandsOffText(problem, 'CorpGrid'));
  return !sandbox.takesPrograms;
}

/**
 * Starts this machine's agent as a separate process, so that a job which crashes it cannot affect the coordinator. The agent is restarted
 * when it exits, and ends whenever the coordinator's process does.
 */
export function startLocalAgent(options: LocalAgentOptions): { stop(): Promise<void> } {
  const { coordinator, url, dataFolder, level } = options;
  const stopping = new AbortController();
  let child: ChildProcess | null = null;

  async function runOnce(): Promise<void> {
    const token = await coordinator.enrolmentToken('the local agent');
    // A stop can arrive while the coordinator is starting (Ctrl-C); an agent started after it would never be stopped.
    if (stopping.signal.aborted) return;
    const args = [
      'agent',
      '--tied',
      // The user who started this agent is the one who waits for its work.
      '--dedicated',
      '--local-agent',
      '--url',
      url,
      '--state',
      path.join(dataFolder, 'local-agent'),
      '--log',
      level,
      ...options.access,
      ...(options.hasWarned ? ['--sandbox-reported'] : []),
    ];
    const started = spawn(process.execPath, [...nodeFlags(args), path.join(ROOT, 'bin', 'corpgrid.ts'), ...args], {
      stdio: ['pipe', 'ignore', 'inherit'],
      // The token is passed in the environment, because every user of the machine can read a process's arguments.
      env: {
        ...process.env,
        HF_TOKEN: undefined,
        CORPGRID_SECRETS_KEY: undefined,
        CORPGRID_TOKEN: token,
        CORPGRID_PIN: coordinator.tls?.pin ?? 'none',
      },
      // A separate process group, so that Ctrl-C reaches only the coordinator, which then stops the agent first.
      detached: process.platform !== 'win32',
    });
    child = started;
    started.stdin?.on('error', () => undefined);
    await new Promise<void>((resolve) => {
      started.once('exit', () => resolve());
      started.once('error', () => resolve());
    });
    child = null;
  }

  async function keepRunning(): Promise<void> {
    for (let exits = 1; !stopping.signal.aborted; exits++) {
      await runOnce();
      if (stopping.signal.aborted) return;
      const pause = backoffMs(exits, BACKOFF);
      process.stderr.write(`the local agent exited; restarting it in ${pause} ms\n`);
      await sleep(pause, undefined, { signal: stopping.signal }).catch(() => {});
    }
  }
  const running = keepRunning();

  return {
    async stop() {
      stopping.abort();
      // With `--tied`, closing its input stops the agent gracefully. A signal would kill it on Windows.
      child?.stdin?.end();
      await running;
    },
  };
}
