import { execFile } from 'node:child_process';
import { readdir } from 'node:fs/promises';
import { promisify } from 'node:util';

import { loadKoffi } from './koffi.ts';
import { WIN } from './windows/declarations.ts';
import { loadWin32 } from './windows/win32.ts';

const CURRENT_PROCESS = BigInt.asUintN(64, -1n);

/**
 * Gives this process the idle I/O class, in which the disk serves other programs first. Its later threads and children inherit the class.
 *
 * @throws if the system refuses, or lacks the means
 */
export async function useIdleIoClass(): Promise<void> {
  // Linux sets the class per thread. Running `ionice` avoids loading koffi (native calls), which would stay in the agent's memory.
  if (process.platform === 'linux')
    return void (await promisify(execFile)('ionice', ['-t', '-c3', '-p', ...(await readdir('/proc/self/task'))]));
  // IoPriorityVeryLow is 0. The arguments for macOS are IOPOL_TYPE_DISK, IOPOL_SCOPE_PROCESS and IOPOL_THROTTLE.
  const status: unknown =
    process.platform === 'win32'
      ? loadWin32().call('NtSetInformationProcess', CURRENT_PROCESS, WIN.ProcessIoPriority, Buffer.alloc(4), 4)
      : loadKoffi().load('/usr/lib/libSystem.B.dylib').func('int setiopolicy_np(int, int, int)')(0, 0, 3);
  if (status !== 0) throw new Error(`the system refused the I/O priority with the status ${String(status)}`);
}
