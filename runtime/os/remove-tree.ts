import { execFile } from 'node:child_process';
import { rm } from 'node:fs/promises';
import { promisify } from 'node:util';

/**
 * Removes a folder that a job has written to, if it exists. Node's `rm` fails on folders without write permission and on paths longer than
 * PATH_MAX; the system's tools handle both, and follow no link inside the tree.
 *
 * @param folder an absolute path. No process of the job may be left
 */
export async function removeTree(folder: string): Promise<void> {
  try {
    // Windows refuses while a scanner, or a process that is still ending, has a file open.
    await rm(folder, { recursive: true, force: true, maxRetries: process.platform === 'win32' ? 5 : 0 });
  } catch (error) {
    if (process.platform === 'win32') throw error;
    await removeLargeTree(folder);
  }
}

/** As `removeTree`, but not on Windows. For thousands of files, the system's `rm` needs a quarter of Node's CPU time. */
export async function removeLargeTree(folder: string): Promise<void> {
  await promisify(execFile)('/bin/sh', ['-c', 'rm -rf "$0" 2>/dev/null || { chmod -R u+rwx "$0" 2>/dev/null; rm -rf "$0"; }', folder]);
}
