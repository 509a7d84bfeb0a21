import { chmodSync, existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import path from 'node:path';

import type { Driver, PreparedAttempt, DriverResult, Layer, PreparedProcess } from '#agent/drivers/driver.ts';
import type { Limits } from '#contract/jobs/spec/limits.ts';
import type { Entry } from '#runtime/files/file-entry.ts';
import { sortEntries } from '#runtime/files/file-set.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';

const LIMITS = { memoryMiB: 256, timeoutSeconds: 50, outputMiB: 1 };
const MAX_LOG_LENGTH = 1024 * 1024;

/** One attempt for the process driver: shell text, a list of arguments, or the text of a module. */
export interface Command extends Partial<Omit<PreparedAttempt, 'limits' | 'process'>> {
  readonly run?: string | readonly string[];
  readonly module?: string;
  readonly input?: string;
  readonly limits?: Partial<Limits>;
  readonly process?: Partial<PreparedProcess>;
}

export interface Finished {
  readonly result: DriverResult;
  /** Null if there is no output file. */
  readonly output: string | null;
  /** The start of each log. */
  readonly stdout: string;
  readonly stderr: string;
}

/** Runs the command with its files in a new private folder below `parent`, and removes that folder. */
export async function runCommand(driver: Driver, parent: string, command: Command): Promise<Finished> {
  const { run, module, input = '', limits, process, log, ...more } = command;
  const folder = mkdtempSync(path.join(parent, 'attempt-'));
  const [inputPath, outputPath] = [path.join(folder, 'input'), path.join(folder, 'output')];
  const modulePath = module === undefined ? '' : path.join(folder, 'module');
  // Like downloaded files, they are private and not executable.
  writeFileSync(inputPath, input, { mode: 0o600 });
  if (module !== undefined) writeFileSync(modulePath, module, { mode: 0o600 });
  const argv = typeof run === 'string' ? ['/bin/sh', '-c', run] : run;
  const logs = { stdout: '', stderr: '' };
  const result = await driver.run({
    modulePath,
    inputPath,
    outputPath,
    args: [],
    limits: { ...LIMITS, ...limits },
    process:
      run === undefined && process === undefined
        ? undefined
        : { argv, env: {}, layers: [], okExitCodes: [0], cores: 1, gpus: 0, ...process },
    signal: new AbortController().signal,
    log(stream, bytes) {
      if (logs[stream].length < MAX_LOG_LENGTH) logs[stream] += Buffer.from(bytes).toString();
      log?.(stream, bytes);
    },
    ...more,
  });
  const output = existsSync(outputPath) ? readFileSync(outputPath, 'utf8') : null;
  rmSync(folder, { recursive: true });
  return { result, output, ...logs };
}

/** Writes a layer below `parent`. A value is a file's text (executable if it starts with `#!`), `-> TARGET` for a link, or null for a folder. */
export function writeLayer(
  parent: string,
  files: Record<string, string | null>,
  flags: Partial<Pick<Layer, 'isOwn' | 'timeOf'>> = {},
): Layer {
  const folder = mkdtempSync(path.join(parent, 'layer-'));
  chmodSync(folder, 0o755);
  const entries = Object.entries(files).map(([name, text]): Entry => {
    const location = path.join(folder, name);
    mkdirSync(text === null ? location : path.dirname(location), { recursive: true });
    if (text === null) return { type: 'folder', path: name };
    if (text.startsWith('-> ')) {
      symlinkSync(text.slice(3), location);
      return { type: 'link', path: name, target: text.slice(3) };
    }
    const executable = text.startsWith('#!');
    writeFileSync(location, text, { mode: executable ? 0o755 : 0o644 });
    return { type: 'file', path: name, size: Buffer.byteLength(text), sha256: sha256Hex(Buffer.from(text)), executable };
  });
  return { folder, entries: sortEntries(entries), isOwn: false, ...flags };
}
