import { execFile } from 'node:child_process';
import { readdir } from 'node:fs/promises';
import { promisify } from 'node:util';

import { loadKoffi } from './koffi.ts';

const DARWIN = { disk: 0, process: 0, throttle: 3 };
const WINDOWS = { ownProcess: -1, ioPriority: 33, veryLow: 0 };

/**
 * Gives this process the idle I/O class, in which the disk serves other programs first. Its later threads and children inherit the class.
 *
 * @throws if the system refuses, or lacks the means
 */
export async function useIdleIoClass(): Promise<void> {
  // Linux has a class for each thread. Unlike koffi, the program costs an idle agent no memory.
  if (process.platform === 'linux')
    return void (await promisify(execFile)('ionice', ['-t', '-c3', '-p', ...(await readdir('/proc/self/task'))]));
  const library = loadKoffi().load(process.platform === 'win32' ? 'ntdll.dll' : '/usr/lib/libSystem.B.dylib');
  const status: unknown =
    process.platform === 'win32'
      ? library.func('int NtSetInformationProcess(intptr_t, int, uint32_t *, uint32_t)')(
          WINDOWS.ownProcess,
          WINDOWS.ioPriority,
          [WINDOWS.veryLow],
          4,
        )
      : library.func('int setiopolicy_np(int, int, int)')(DARWIN.disk, DARWIN.process, DARWIN.throttle);
  if (status !== 0) throw new Error(`the system refused the I/O priority with the status ${String(status)}`);
}
