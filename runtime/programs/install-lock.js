// Held while one process installs something into the clone or the user's cache. Plain JavaScript for Node 20: it is needed before anything is installed.
import { mkdirSync, readFileSync, renameSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { uptime } from 'node:os';
import path from 'node:path';

import { CACHE_FOLDER, IS_CLONE, ROOT } from './locations.js';

const lock = path.join(IS_CLONE ? ROOT : CACHE_FOLDER, '.installing');

/** Empty when there is no such file. */
export function textOf(file) {
  try {
    return readFileSync(file, 'utf8');
  } catch (error) {
    if (error.code === 'ENOENT') return '';
    throw error;
  }
}

/** When a process began, in the kernel's ticks; empty where nobody can say. */
export function startOf(pid) {
  try {
    return readFileSync(`/proc/${pid}/stat`, 'utf8').split(') ').at(-1).split(' ')[19];
  } catch {
    return '';
  }
}

/**
 * Whether the process that a file speaks of still runs. Its pid may be another's by now, or ours: the machine has started anew since, or the
 * container, where pids repeat.
 */
export function stillRuns(pid, began, file) {
  try {
    const { mtimeMs } = statSync(file);
    // Whoever has just made it writes his name next.
    if (pid === 0) return mtimeMs > Date.now() - 2000;
    if (pid === process.pid || mtimeMs < Date.now() - uptime() * 1000) return false;
    return (!began || began === startOf(pid)) && process.kill(pid, 0);
  } catch (error) {
    return error.code === 'EPERM';
  }
}

/** Of two that wait the other may have removed it by now, and hold the lock itself: that one goes back. */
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

/** Waits until nobody else installs here, and holds that until the answered function is called. */
export function takeLock() {
  mkdirSync(path.dirname(lock), { recursive: true });
  for (let told = false; ;) {
    try {
      writeFileSync(lock, `${process.pid} ${startOf(process.pid)}`, { flag: 'wx' });
      return () => rmSync(lock, { force: true });
    } catch (error) {
      if (error.code !== 'EEXIST') throw error;
    }
    const found = textOf(lock);
    const [holder, began] = found.split(' ');
    if (!stillRuns(Number(holder), began, lock)) {
      removeLock(found);
      continue;
    }
    if (!told) process.stderr.write('Another command installs the dependencies; waiting for it ...\n');
    told = true;
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 200);
  }
}
