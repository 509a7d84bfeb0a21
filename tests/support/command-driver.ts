import { mkdtempSync, readdirSync, readFileSync, realpathSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';

import { afterAll, expect } from 'vitest';

import type { DriverContext } from '#agent/drivers/driver.ts';
import { createProcessDriver } from '#agent/drivers/process/process-driver.ts';
import { findSandbox } from '#agent/sandbox/find-sandbox.ts';
import { realHost } from '#runtime/host.ts';

import { type Command, type Finished, runCommand } from './run-command.ts';
import { isOwnGrade, TEST_MACHINE } from './sandbox-grade.ts';

export const { sandbox } = await findSandbox();
/**
 * The full sandbox, or else the grade `own`. A test must ask for it: commands that signal every process, or change /tmp or /etc, are harmless
 * only in namespaces.
 */
export const anySandbox = isOwnGrade ? (await findSandbox(TEST_MACHINE)).sandbox : sandbox;

/** A process driver in the real sandbox for the enclosing suite. Its folder has the mode 700, like an agent's state folder. */
export function commandDriver(context: Partial<DriverContext> = {}, parent = tmpdir()) {
  const folder = realpathSync(mkdtempSync(path.join(parent, 'corpgrid-commands-')));
  const driver = createProcessDriver({
    host: realHost(),
    sandbox,
    gpus: null,
    trialFolder: folder,
    settingsFolder: path.join(folder, 'settings'),
    ...context,
  });
  const sandboxes = (): string[] => readdirSync(folder).filter((name) => name.startsWith('sandbox-'));
  afterAll(async () => {
    await driver.close();
    expect(sandboxes()).toEqual([]);
    rmSync(folder, { recursive: true });
  });
  // Commands belong to one job unless they say otherwise, which saves most starts of a sandbox.
  const run = (command: Command): Promise<Finished> => runCommand(driver, folder, { job: 'test', ...command });
  return {
    folder,
    driver,
    sandboxes,
    run,
    /** The output of a command that must succeed. */
    outputOf: async (command: Command): Promise<string | null> => {
      const { result, output, stderr } = await run(command);
      expect(result, stderr).toMatchObject({ ok: true });
      return output;
    },
    /** The reason of a command that must fail through its own fault. */
    reasonOf: async (command: Command): Promise<string> => {
      const { result, output } = await run(command);
      if (result.ok) return expect.unreachable('the command succeeded');
      expect([output, result.machineFailed ?? false], result.reason).toEqual([null, false]);
      return result.reason;
    },
  };
}

/** The pids of this machine's processes that have this text in their command line. */
export function processesWith(text: string): number[] {
  return readdirSync('/proc')
    .filter((name) => {
      try {
        return /^\d+$/.test(name) && readFileSync(`/proc/${name}/cmdline`, 'utf8').includes(text);
      } catch {
        return false;
      }
    })
    .map(Number);
}

/** An argument for `sleep` that no other process of this machine has. */
export function uniqueSeconds(): string {
  return `100.${process.pid}${process.hrtime.bigint()}`;
}
