import { cpSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { hostname } from 'node:os';
import path from 'node:path';

import { expect, it, onTestFinished } from 'vitest';

import { ROOT } from '#runtime/programs/locations.js';
import { CORPGRID } from '#tests/support/run-corpgrid.ts';
import { openShell, type Shell } from '#tests/support/shell.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';
import { createMachine, type Running } from '#tests/support/test-machine.ts';
import { type Command, missingLines, stepsOf } from '#tests/support/transcript.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

/** Types the `console` blocks of a page into a shell, and compares the output with what the page shows. */

const read = (file: string): string => readFileSync(path.join(ROOT, file), 'utf8');
const { scripts } = JSON.parse(read('package.json')) as { scripts: { start: string } };
const NPM_START = scripts.start.replace(/^.*corpgrid\.ts/, 'corpgrid');
/** These override the page's options: the grid stays on loopback, and its data in a hidden folder, which no job uploads. */
const CONFINED = '--listen 127.0.0.1 --port 0 --data .data --no-ui';
const JOIN_LINE = "sh -c '…' join …";
/** A reader repeats these commands until the state that they show has been reached. */
const SHOWS_STATE = /^corpgrid (devices|agent status|jobs)\b/;

type Ended = Awaited<ReturnType<Shell['run']>>;

/** The machines of a page: the coordinator's, with two terminals, and one that joins it. */
class Machines {
  readonly #server: Shell;
  readonly #terminal: Shell;
  readonly #second = createMachine();
  #agent: Running | undefined;
  #url = '';
  #joinLine = '';

  constructor(folder: string) {
    mkdirSync(path.join(folder, 'bin'));
    // The launcher has its own tests, and would install packages.
    writeFileSync(path.join(folder, 'bin/corpgrid'), `#!/bin/sh\nexec '${process.execPath}' '${CORPGRID}' "$@"\n`, { mode: 0o755 });
    const env = {
      ...Object.fromEntries(Object.entries(process.env).filter(([name]) => !/^CORPGRID_(URL|KEY|PIN)$/.test(name))),
      PATH: `${folder}/bin:${process.env['PATH']}`,
      CORPGRID_CREDENTIALS: path.join(folder, '.config/credentials.json'),
    };
    this.#server = openShell(folder, env);
    this.#terminal = openShell(folder, env);
  }

  /** Replaces the address and the host name that the pages use. */
  localize(text: string): string {
    return text.replaceAll(/https?:\/\/[\d.]+:7070/g, this.#url).replaceAll('desk-1', hostname());
  }

  run({ machine, command }: Command): Promise<Ended> {
    return machine === 'desk-2' ? this.#runOnSecond(command) : this.#runOnFirst(command.replace(/^npm start$/, NPM_START));
  }

  async #runOnFirst(command: string): Promise<Ended> {
    if (command.startsWith('corpgrid up')) {
      // The page's grid listens beyond loopback, where TLS is the default.
      const tls = command.includes('--listen 0.0.0.0') ? ' --tls auto' : '';
      const output = await this.#server.serve(`${command} ${CONFINED}${tls}`, 'Ctrl-C stops it.');
      this.#url = /runs at (\S+)/.exec(output)?.[1] ?? '';
      return { code: 0, output };
    }
    const ended = await this.#terminal.run(this.localize(command));
    this.#joinLine = /^sh -c '.*' join .*/m.exec(ended.output)?.[0] ?? this.#joinLine;
    return ended;
  }

  async #runOnSecond(command: string): Promise<Ended> {
    if (command.startsWith(JOIN_LINE)) {
      const agent = (this.#agent = this.#second.start(this.#joinLine + command.slice(JOIN_LINE.length)));
      let hasEnded = false;
      void agent.ended.then(() => (hasEnded = true));
      await waitUntil('the agent runs', () => hasEnded || agent.output().includes(' runs; '));
      return { code: Number(hasEnded), output: agent.output() };
    }
    // The tutorial asks for Ctrl-C at this point.
    if (command === 'corpgrid uninstall') await this.#agent?.stop();
    const { code, output } = await this.#second.run(`env PATH="$HOME/.local/bin:$PATH" ${command}`);
    return { code: code ?? 1, output };
  }

  async end(): Promise<void> {
    await Promise.all([this.#terminal.end(), this.#second.end()]);
    await this.#server.end();
  }
}

/** Returns the commands that it has run. */
async function replay(page: string, folder: string): Promise<string[]> {
  const machines = new Machines(folder);
  onTestFinished(() => machines.end());
  const commands: string[] = [];
  for (const step of stepsOf(read(page))) {
    if ('file' in step) {
      writeFileSync(path.join(folder, step.file), step.text);
      continue;
    }
    let ended = await machines.run(step);
    const shown = step.shown.map((line) => machines.localize(line));
    const missing = (): string[] => missingLines(shown, ended.output);
    if (SHOWS_STATE.test(step.command) && missing().length > 0) {
      const isShown = async (): Promise<boolean> => ((ended = await machines.run(step)), missing().length === 0);
      // After a timeout, the comparison below reports the output.
      await waitUntil(step.command, isShown, 30_000).catch(() => undefined);
    }
    const transcript = `$ ${step.command}\n${ended.output}`;
    expect(ended.code, transcript).toBe(0);
    expect.soft(missing(), transcript).toEqual([]);
    commands.push(step.command);
  }
  return commands;
}

it('the commands of the README print what it shows', async () => {
  const clone = await temporaryFolder('readme');
  cpSync(path.join(ROOT, 'sdk/python'), path.join(clone, 'sdk/python'), { recursive: true });
  expect((await replay('README.md', clone)).join('\n')).toMatch(/^npm start$[^]*^corpgrid run [^]*^python [^]*^corpgrid chat /m);
});

it('the commands of the tutorial print what it shows', async () => {
  expect(await replay('docs/start/tutorial.md', await temporaryFolder('tutorial'))).toContain('corpgrid uninstall');
});

it('the comparison accepts other ids and further lines, and notices a changed, missing or reordered line', () => {
  const [step] = stepsOf('```console\ndesk-2$ run \\\n  it\njob 4c5ff8cb (…)\ntotal:  42\n```\n') as [Command];
  expect(step).toMatchObject({ machine: 'desk-2', command: 'run \\\n  it' });
  expect(missingLines(step.shown, 'note\njob 1bf60d72-fe59-4a7b-b865-f471fa85f632 (done)\n total: 42\n')).toEqual([]);
  expect(missingLines(step.shown, 'job 0badcafe (done)\ntotal: 421\n')).toEqual(['total: 42']);
  expect(missingLines(step.shown, 'total: 42\njob 0badcafe (done)\n')).toEqual(['total: 42']);
  expect(missingLines(step.shown, '')).toEqual(step.shown);
});
