import { execFile } from 'node:child_process';
import { readdir } from 'node:fs/promises';
import { promisify } from 'node:util';

import { loadKoffi } from './koffi.ts';

/** The arguments are IOPOL_TYPE_DISK, IOPOL_SCOPE_PROCESS and IOPOL_THROTTLE; and this process, ProcessIoPriority and IoPriorityVeryLow. */
const CALLS = {
  darwin: ['/usr/lib/libSystem.B.dylib', 'int setiopolicy_np(int, int, int)', [0, 0, 3]],
  win32: ['ntdll.dll', 'int NtSetInformationProcess(intptr_t, int, uint32_t *, uint32_t)', [-1, 33, [0], 4]],
} as const;

/**
 * Gives this process the idle I/O class, in which the disk serves other programs first. Its later threads and children inherit the class.
 *
 * @throws if the system refuses, or lacks the means
 */
export async function useIdleIoClass(): Promise<void> {
  // Linux has a class for each thread. Unlike koffi, the program costs an idle agent no memory.
  if (process.platform === 'linux')
    return void (await promisify(execFile)('ionice', ['-t', '-c3', '-p', ...(await readdir('/proc/self/task'))]));
  const [library, declaration, args] = CALLS[process.platform === 'win32' ? 'win32' : 'darwin'];
  const call = loadKoffi().load(library).func(declaration);
  const status: unknown = call(...args);
  if (status !== 0) throw new Error(`the system refused the I/O priority with the status ${String(status)}`);
}
