import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { appendFileSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';

import type { Variables } from '#tests/integration/deploy/steps.ts';

import { killTree } from './cluster.ts';

interface Logged {
  output(): string;
}

export interface Script extends Logged {
  /** Resolves when the script ends. @throws with its stderr unless the exit code is 0 */
  readonly stdout: Promise<string>;
  interrupt(): void;
}

/** Records the scripts in `scripts.log`, and each CorpGrid process's output in its own file. Only a week that passes removes them. */
export class Logs implements Disposable {
  readonly folder = mkdtempSync(path.join(tmpdir(), 'corpgrid-week-logs-'));
  hasPassed = false;
  readonly #note: (text: string) => void;
  readonly #processes = new Map<Logged, string>();
  readonly #running = new Set<ChildProcess>();
  #scripts = 0;

  constructor(note: (text: string) => void) {
    this.#note = note;
  }

  note(text: string): void {
    this.#append(text);
    this.#note(text);
  }

  add<Process extends Logged>(name: string, process: Process): Process {
    this.#processes.set(process, `${this.#processes.size + 1}-${name}.log`);
    return process;
  }

  start(user: string, script: string, cwd: string, env: Variables): Script {
    const label = `${user} #${++this.#scripts}`;
    this.#append(`${label} $ ${script}`);
    // Real users have their own computers, and take no CPU time from the coordinators.
    const child = spawn('nice', ['bash', '-ec', script], { cwd, env: { ...process.env, ...env }, stdio: ['ignore', 'pipe', 'pipe'] });
    this.#running.add(child);
    const texts = { stdout: '', stderr: '' };
    for (const name of ['stdout', 'stderr'] as const) {
      child[name].setEncoding('utf8').on('data', (text: string) => {
        texts[name] += text;
        this.#append(`${label} ${name}: ${text.trimEnd()}`);
      });
    }
    const stdout = once(child, 'close').then(([code]) => {
      this.#running.delete(child);
      if (code !== 0) throw new Error(`${label} exited with ${code}: ${script}\n${texts.stderr}`);
      return texts.stdout.trim();
    });
    // The caller may await it later, and an unhandled rejection would skip the clean-up.
    stdout.catch(() => {});
    return { stdout, output: () => texts.stdout + texts.stderr, interrupt: () => void child.kill('SIGINT') };
  }

  save(): void {
    for (const [process, name] of this.#processes) writeFileSync(path.join(this.folder, name), process.output());
  }

  [Symbol.dispose](): void {
    // A client would keep waiting for the stopped grid.
    for (const child of this.#running) if (child.pid !== undefined) killTree(child.pid);
    if (this.hasPassed) return rmSync(this.folder, { recursive: true });
    this.save();
    this.#note(`The week has failed. Its logs are in ${this.folder}`);
  }

  #append(text: string): void {
    appendFileSync(path.join(this.folder, 'scripts.log'), `${new Date().toISOString()} ${text}\n`);
  }
}
