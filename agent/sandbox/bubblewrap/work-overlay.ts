import { type ChildProcessWithoutNullStreams, spawn } from 'node:child_process';
import { closeSync, openSync, readFileSync } from 'node:fs';

import { messageOf } from '#runtime/errors.ts';
import { lowerPriority } from '#runtime/os/priority.ts';

const SCRIPT = readFileSync(new URL('work-overlay.pl', import.meta.url), 'utf8');

/** The overlay on the /work of one sandbox (decision 0113). work-overlay.pl mounts it. */
export class WorkOverlay {
  readonly #mounter: ChildProcessWithoutNullStreams;
  /** Resolves when the mounting process has ended, to the reason. */
  readonly #ended: Promise<string>;
  #answer: ((problem: string | null) => void) | undefined;
  #problem: string | undefined;
  readonly #workdir: string;
  /** An open descriptor of the mounted folder, which keeps its files readable after the sandbox has ended. */
  #descriptor: number | undefined;

  /**
   * @param layers the number of folders in the /corpgrid/layers of the process `pid`
   * @param aliases further mount points, each followed by its folder in the overlay
   */
  constructor(
    [perl = '', ...args]: readonly string[],
    arch: string,
    pid: number,
    layers: number,
    workdir: string,
    aliases: readonly string[],
  ) {
    const env = {
      SCRIPT,
      PLAN: [arch, pid, layers].join(' '),
      WORK: workdir,
      ALIASES: aliases.map((each) => Buffer.from(each).toString('hex')).join(' '),
    };
    const mounter = spawn(perl, [...args, '-e', 'eval $ENV{SCRIPT} or die $@'], { env, cwd: '/', detached: true });
    this.#mounter = mounter;
    this.#workdir = workdir;
    let stderr = '';
    this.#ended = new Promise((resolve) => {
      mounter.on('error', (error) => resolve(error.message));
      mounter.once('close', () => resolve(stderr.trim() || 'the process that mounts the overlay was killed'));
    });
    void this.#ended.then((reason) => {
      this.#problem = reason;
      this.#answer?.(reason);
    });
    lowerPriority(mounter.pid);
    mounter.stdin.on('error', () => undefined);
    mounter.stdout.on('data', () => this.#answer?.(null));
    mounter.stderr.on('data', (chunk: Buffer) => (stderr = (stderr + chunk.toString()).slice(-300)));
  }

  /** Where the agent sees the merged files. */
  get folder(): string {
    return `/proc/self/fd/${this.#descriptor}`;
  }

  /**
   * Mounts the overlay again, without the last command's changes. That command must have no process left. Resolves to null or the problem.
   */
  async renew(): Promise<string | null> {
    this.#release();
    // One byte asks for a mount, and any output confirms it.
    this.#mounter.stdin.write('m');
    const problem = this.#problem ?? (await new Promise<string | null>((resolve) => (this.#answer = resolve)));
    try {
      if (problem === null) this.#descriptor = openSync(`/proc/${this.#mounter.pid}/root${this.#workdir}`, 'r');
      return problem;
    } catch (error) {
      return messageOf(error);
    }
  }

  async close(): Promise<void> {
    // The kernel unmounts the overlay in the last process that closes it, which should not be the agent.
    this.#release();
    this.#mounter.stdin.end();
    await this.#ended;
    this.#release();
  }

  #release(): void {
    if (this.#descriptor !== undefined) closeSync(this.#descriptor);
    this.#descriptor = undefined;
  }
}
