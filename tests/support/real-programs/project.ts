import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdir, readFile, rm, writeFile } from 'node:fs/promises';
import path from 'node:path';
import { text } from 'node:stream/consumers';

import { expect } from 'vitest';

import { shellWord } from '#runtime/os/shell-word.ts';
import { CACHE_FOLDER } from '#runtime/programs/locations.js';

import { type Files, readFiles, writeFiles } from '../file-sets.ts';
import type { Grid } from '../grid.ts';
import { CORPGRID, type Ended } from '../run-corpgrid.ts';
import { temporaryFolder } from '../temporary-folder.ts';

/** A user's work with one program. All commands and options are shell text. */
export interface RealProgram {
  /** Relative to the project, which is a git repository in the home folder. */
  readonly files?: Files;
  /** Makes further files. */
  readonly before?: string;
  /** What the user has done in the shell, such as activating an environment. */
  readonly profile?: string;
  readonly command: string;
  /** The value of `--each`, which matches one file. */
  readonly each?: string;
  /** The value of `--output`. */
  readonly output?: string;
  readonly flags?: string;
  /** What starts the command locally, in place of `corpgrid run --`. */
  readonly launcher?: string;
  /** Prints the result without dates and durations. It reads the standard output, and runs beside `output`. Default: `cat`. */
  readonly result?: string;
  /** Shows that the local run has used its inputs. */
  readonly expected: RegExp;
  /** The first run fails, and prints the options with which it works. */
  readonly needsOptions?: true;
  /** It reads hidden settings in the home folder, so it runs on a terminal, where the user agrees to one question. */
  readonly asks?: true;
  /** Default: 0. */
  readonly exitCode?: number;
}

export interface GridRun extends Ended {
  readonly isCorrect: boolean;
  /** Also the error of a result that is not the local one. */
  readonly warnings: readonly string[];
  readonly transcript: string;
}

export interface Project {
  /** The project's files that the local run has opened. Only with `isTraced`. */
  readonly filesRead: readonly string[];
  runOnGrid(options?: string): Promise<GridRun>;
  /** Makes git ignore this file instead of the previous one. */
  withhold(file: string): Promise<void>;
}

/** How pip reaches its index. */
const INHERITED = /^(PIP_|UV_|SSL_)|_(proxy|CA_BUNDLE)$/i;

/** Sets the project up and runs it locally, as a user does first. The caches of that run stay, and its output is removed. */
export async function openProject(grid: Grid, program: RealProgram, isTraced = false): Promise<Project> {
  const { files = {}, before = '', profile = '', command, each, output, flags = '', launcher = '', result = 'cat', exitCode = 0 } = program;
  // A sandbox has its own /tmp, and no real home folder is there.
  const root = await temporaryFolder('real', '/var/tmp');
  const folder = `${root}/home/project`;
  const env = {
    ...Object.fromEntries(Object.entries(process.env).filter(([name]) => INHERITED.test(name))),
    PATH: '/usr/bin:/bin',
    HOME: `${root}/home`,
    LANG: 'C.UTF-8',
    TZ: 'UTC',
    CORPGRID_URL: grid.url,
    CORPGRID_KEY: grid.adminKey,
    CORPGRID_CACHE_DIR: CACHE_FOLDER,
  };

  async function shell(script: string, cwd = folder): Promise<Ended> {
    const child = spawn('bash', ['-ec', script], { cwd, env, stdio: ['ignore', 'pipe', 'pipe'] });
    const [stdout, stderr] = await Promise.all([text(child.stdout), text(child.stderr), once(child, 'close')]);
    return { code: child.exitCode, stdout, stderr };
  }

  async function resultOf(stdout: string, cwd: string): Promise<string> {
    await writeFile(`${root}/stdout`, stdout);
    return (await shell(`exec <${root}/stdout\n${result}`, cwd)).stdout;
  }

  await mkdir(folder, { recursive: true });
  await writeFiles(folder, files);
  const prepared = await shell(`git init -q .\n${before}`);
  expect(prepared.code, prepared.stderr).toBe(0);
  const inputs = Object.keys(await readFiles(folder)).filter((file) => !file.startsWith('.git/'));
  const tracer = isTraced ? `strace --follow-forks --seccomp-bpf --decode-fds=path --trace=/^open --output=${root}/trace` : '';
  const local = await shell(`${profile}\n${tracer} ${launcher} ${command.replace('{file}', each ?? '')}`);
  expect(local.code, local.stdout + local.stderr).toBe(exitCode);
  const localResult = await resultOf(local.stdout, folder);
  expect(localResult, local.stdout + local.stderr).toMatch(program.expected);
  if (output !== undefined) await rm(path.join(folder, output), { recursive: true });
  const trace = isTraced ? await readFile(`${root}/trace`, 'utf8') : '';

  return {
    filesRead: inputs.filter((file) => trace.includes(`<${folder}/${file}>`)),
    withhold: (file) => writeFiles(folder, { '.git/info/exclude': `/${file}\n` }),
    async runOnGrid(options = '') {
      const out = await temporaryFolder('results');
      const words = [flags, each && `--each ${shellWord(each)}`, output && `--output ${output} --out ${out}`, options, '--', command];
      const line = `run ${words.filter(Boolean).join(' ')}`;
      const started = `${shellWord(process.execPath)} ${shellWord(CORPGRID)} ${line}`;
      const onTerminal = `exec 3>&1; echo y | script -qefc ${shellWord(`${started} >&3 3>&-`)} /dev/null >&2`;
      const ended = await shell(`${profile}\n${program.asks ? onTerminal : started}`);
      expect(ended.stderr.match(/\[y\/N]/g) ?? [], ended.stderr).toHaveLength(program.asks ? 1 : 0);
      // The summary on stderr has the end of a failed shard's output.
      const gridResult = await resultOf(ended.code === 0 ? ended.stdout : ended.stderr, out);
      return {
        ...ended,
        isCorrect: ended.code === exitCode && gridResult === localResult,
        warnings: ended.stderr.match(/^ *(corpgrid: )?(warning: |error: the result is not).*/gm) ?? [],
        transcript: `$ corpgrid ${line}\n${ended.stderr}exit code ${ended.code}; ${JSON.stringify({ localResult, gridResult })}\n`,
      };
    },
  };
}
