import { execFile } from 'node:child_process';
import { realpath } from 'node:fs/promises';
import { promisify } from 'node:util';

const TIMEOUT_MS = 10_000;

/**
 * The Xcode that Apple's python3, git, make and cc run from, which may have any name. Empty if the machine has none. The whole application
 * is needed, because its tools load frameworks from outside the developer folder.
 */
export async function selectedXcode(xcodeSelect = '/usr/bin/xcode-select'): Promise<string[]> {
  try {
    // A job does not get the agent's DEVELOPER_DIR.
    const { stdout } = await promisify(execFile)(xcodeSelect, ['-p'], { env: {}, timeout: TIMEOUT_MS });
    return /^(.+\.app)\/Contents\/Developer$/.exec(await realpath(stdout.trim()))?.slice(1) ?? [];
  } catch {
    return [];
  }
}
