// Held while one process installs something into the clone or the user's cache. Plain JavaScript for Node 20: it is needed before anything is installed.
import { mkdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { uptime } from 'node:os';
import path from 'node:path';

import { CACHE_FOLDER, IS_CLONE, ROOT } from './locations.js';
import { renameSync } from './rename-sync.js';
import { reportWait } from './report-wait.js';

const lock = path.join(IS_CLONE ? ROOT : CACHE_FOLDER, '.installing');

/** Returns an empty string if the file does not exist. */
export function textOf(file) {
  try {
    return readFileSync(file, 'utf8');
  } catch (error) {
    if (error.code === 'ENOENT') return '';
    throw error;
  }
}

/** A process's start time in kernel ticks; empty if unknown. */
export function startOf(pid) {
  try {
    return readFileSync(`/proc/${pid}/stat`, 'utf8').split(') ').at(-1).split(' ')[19];
  } catch {
    return '';
  }
}

/**
 * Whether the process that a lock file names is still running. After a reboot or in a new container, its pid may belong to another process,
 * or to this one.
 */
export function stillRuns(pid, startTime, file) {
  try {
    const { mtimeMs } = statSync(file);
    // The file was just created, and its owner is about to write its pid.
    if (pid === 0) return mtimeMs > Date.now() - 2000;
    if (pid === process.pid || mtimeMs < Date.now() - uptime() * 1000) return false;
    return (!startTime || startTime === startOf(pid)) && process.kill(pid, 0);
  } catch (error) {
    return error.code === 'EPERM';
  }
}

/** Removes a stale lock. If another waiter has already replaced it with its own, that one is put back. */
function removeLock(found) {
  const aside = `${lock}.${process.pid}`;
  try {
    renameSync(lock, aside);
    if (readFileSync(aside, 'utf8') === found) rmSync(aside);
    else renameSync(aside, lock);
  } catch (error) {
    if (error.code !== 'ENOENT') throw error;
  }
}

/** Waits for the installation lock, and holds it until the returned function is called. */
export function takeLock() {
  mkdirSync(path.dirname(lock), { recursive: true });
  let endReport;
  try {
    while (!createLock()) {
      const found = textOf(lock);
      const [holder, startTime] = found.split(' ');
      if (!stillRuns(Number(holder), startTime, lock)) {
        removeLock(found);
        continue;
      }
      if (endReport === undefined) process.stderr.write('Another command is installing the dependencies; waiting for it ...\n');
      endReport ??= reportWait(`waiting for process ${holder}`);
      // A synchronous sleep.
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 200);
    }
  } finally {
    endReport?.();
  }
  return () => rmSync(lock, { force: true });
}

function createLock() {
  try {
    writeFileSync(lock, `${process.pid} ${startOf(process.pid)}`, { flag: 'wx' });
    return true;
  } catch (error) {
    if (error.code === 'EEXIST') return false;
    throw error;
  }
}
