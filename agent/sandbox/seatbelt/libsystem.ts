import { loadKoffi } from '#runtime/os/koffi.ts';

import type { OpenFile } from '../process-tree.ts';

/** Inspects processes on macOS. Constants and offsets are those of XNU's sys/proc_info.h, sys/resource.h, sys/proc.h and sys/sysctl.h. */

export const LIBSYSTEM = '/usr/lib/libSystem.B.dylib';

const PROC_UID_ONLY = 4;
const PROC_PIDLISTFDS = 1;
const PROC_PIDTASKINFO = 4;
const PROC_PIDFDVNODEPATHINFO = 2;
const PROX_FDTYPE_VNODE = 1;
const RUSAGE_INFO_V0 = 0;
const CTL_KERN = 1;
const KERN_PROC = 14;
const KERN_PROC_PID = 1;
const SSTOP = 4;
const FWRITE = 2;
const SANDBOX_FILTER_PATH = 1;
const SANDBOX_CHECK_NO_REPORT = 0x4000_0000;

const RUSAGE_INFO = { size: 96, physFootprint: 72 };
const TASKINFO = { size: 96, threadnum: 84, numrunning: 88 };
const KINFO_PROC = { size: 648, stat: 36, sigcatch: 236 };
const FDINFO = { size: 8, fd: 0, type: 4 };
const VNODE_FDINFO = { size: 1200, openflags: 0, nlink: 30, ino: 32, blocks: 120, path: 176 };
/** Room for processes and descriptors that appear between the call that counts them and the call that lists them. */
const SPARE_BYTES = 4096;

/** Every function gives a neutral answer for a process that has ended. */
export interface LibSystem {
  /** The processes of the agent's user. */
  listPids(): number[];
  /** Whether the sandbox of the process, if it has one, lets it read the file. Null if that cannot be checked. */
  mayRead(pid: number, file: string): boolean | null;
  /** The memory that macOS charges to the process, without file pages. */
  footprint(pid: number): number;
  threads(pid: number): number;
  runningThreads(pid: number): number;
  /** `caught`: bit N - 1 is set if signal N has a handler. */
  status(pid: number): { readonly isStopped: boolean; readonly caught: number };
  openFiles(pid: number): (OpenFile & { readonly inode: bigint })[];
}

/** @throws if koffi or the library does not load */
export function openLibSystem(file: string = LIBSYSTEM): LibSystem {
  const library = loadKoffi().load(file);
  const bind = (prototype: string): ((...args: unknown[]) => number) => library.func(prototype);
  const listpids = bind('int proc_listpids(uint32_t type, uint32_t typeinfo, void *buffer, int size)');
  const pidinfo = bind('int proc_pidinfo(int pid, int flavor, uint64_t argument, void *buffer, int size)');
  const pidfdinfo = bind('int proc_pidfdinfo(int pid, int fd, int flavor, void *buffer, int size)');
  const rusage = bind('int proc_pid_rusage(int pid, int flavor, void *buffer)');
  const sysctl = bind('int sysctl(int *name, unsigned int count, void *old, size_t *oldSize, void *replacement, size_t size)');
  // Variadic: on Apple silicon the path goes on the stack.
  const sandboxCheck = bind('int sandbox_check(int pid, const char *operation, int type, ...)');

  function listOf(fill: (buffer: Buffer | null, size: number) => number): Buffer {
    const buffer = Buffer.alloc(Math.max(0, fill(null, 0)) + SPARE_BYTES);
    return buffer.subarray(0, Math.max(0, fill(buffer, buffer.length)));
  }

  /** Returns a buffer that a system call has filled. A call that fails leaves zeros. */
  function filled(size: number, fill: (buffer: Buffer) => unknown): Buffer {
    const buffer = Buffer.alloc(size);
    fill(buffer);
    return buffer;
  }

  const taskInfo = (pid: number): Buffer => filled(TASKINFO.size, (info) => pidinfo(pid, PROC_PIDTASKINFO, 0, info, info.length));

  return {
    listPids() {
      const list = listOf((buffer, size) => listpids(PROC_UID_ONLY, process.getuid?.() ?? 0, buffer, size));
      return Array.from({ length: list.length / 4 }, (_, n) => list.readInt32LE(4 * n)).filter((pid) => pid > 0);
    },
    mayRead(pid, name) {
      const result = sandboxCheck(pid, 'file-read-data', SANDBOX_FILTER_PATH | SANDBOX_CHECK_NO_REPORT, 'const char *', name);
      return result < 0 ? null : result === 0;
    },
    footprint: (pid) =>
      Number(filled(RUSAGE_INFO.size, (info) => rusage(pid, RUSAGE_INFO_V0, info)).readBigUInt64LE(RUSAGE_INFO.physFootprint)),
    threads: (pid) => taskInfo(pid).readInt32LE(TASKINFO.threadnum),
    runningThreads: (pid) => taskInfo(pid).readInt32LE(TASKINFO.numrunning),
    status(pid) {
      const name = Int32Array.of(CTL_KERN, KERN_PROC, KERN_PROC_PID, pid);
      const info = filled(KINFO_PROC.size, (old) => sysctl(name, name.length, old, BigUint64Array.of(BigInt(old.length)), null, 0));
      return { isStopped: info.readInt8(KINFO_PROC.stat) === SSTOP, caught: info.readUInt32LE(KINFO_PROC.sigcatch) };
    },
    openFiles(pid) {
      const list = listOf((buffer, size) => pidinfo(pid, PROC_PIDLISTFDS, 0, buffer, size));
      const info = Buffer.alloc(VNODE_FDINFO.size);
      const files: ReturnType<LibSystem['openFiles']> = [];
      for (let at = 0; at < list.length; at += FDINFO.size) {
        if (list.readUInt32LE(at + FDINFO.type) !== PROX_FDTYPE_VNODE) continue;
        if (pidfdinfo(pid, list.readInt32LE(at + FDINFO.fd), PROC_PIDFDVNODEPATHINFO, info, info.length) !== info.length) continue;
        files.push({
          path: info.toString('utf8', VNODE_FDINFO.path).split('\0', 1).join(''),
          inode: info.readBigUInt64LE(VNODE_FDINFO.ino),
          isWritable: (info.readUInt32LE(VNODE_FDINFO.openflags) & FWRITE) !== 0,
          deletedBytes: info.readUInt16LE(VNODE_FDINFO.nlink) === 0 ? Number(info.readBigInt64LE(VNODE_FDINFO.blocks)) * 512 : 0,
        });
      }
      return files;
    },
  };
}
