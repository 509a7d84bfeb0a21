import { execFileSync } from 'node:child_process';
import { chmodSync, lstatSync, mkdtempSync, readFileSync, rmSync, utimesSync, writeFileSync } from 'node:fs';

import { describe, expect, it, onTestFinished } from 'vitest';

import { untouchedTest } from '#agent/attempt/input-tree.ts';
import { FILE_TIME } from '#agent/sandbox/process-tree.ts';
import { describeFile } from '#runtime/files/file-set-disk.ts';
import { isOnTmpfs } from '#runtime/files/mapped-writes.ts';

const MAPPED_WRITE = "import mmap, sys; f = open(sys.argv[1], 'r+b'); m = mmap.mmap(f.fileno(), 0); m[0] = m[0] + 1";

describe.runIf(isOnTmpfs('/dev/shm'))('an input on a file system that hides mapped writes', () => {
  /** Runs `command` on a new input. With a false `sha256`, the input counts as untouched only if the agent does not read it. */
  async function isUntouched(command: (file: string) => unknown, given: { sha256?: string; mode?: number } = {}): Promise<boolean> {
    const folder = mkdtempSync('/dev/shm/corpgrid-test-');
    onTestFinished(() => rmSync(folder, { recursive: true }));
    const file = `${folder}/input`;
    writeFileSync(file, 'abc');
    const input = { ...(await describeFile(file, 'input')), ...given, time: undefined };
    chmodSync(file, given.mode ?? 0o644);
    utimesSync(file, FILE_TIME, FILE_TIME);
    while (lstatSync(folder).ctimeMs <= lstatSync(file).ctimeMs) chmodSync(folder, 0o700);
    const test = untouchedTest([], lstatSync(folder).ctimeMs, folder);
    command(file);
    return test(input, file, lstatSync(file));
  }

  it('is not read if the command has not read it', async () => {
    expect(await isUntouched(() => undefined, { sha256: 'false' })).toBe(true);
  });

  it('is not read if it is read-only', async () => {
    expect(await isUntouched((file) => readFileSync(file), { sha256: 'false', mode: 0o444 })).toBe(true);
  });

  it('is compared if the command has read or mapped it', async () => {
    expect(await isUntouched((file) => readFileSync(file))).toBe(true);
    expect(await isUntouched((file) => execFileSync('python3', ['-c', MAPPED_WRITE, file]))).toBe(false);
  });
});
