const fill = (processes: number, advice: string): string => `
import mmap, os
for _ in range(${Math.log2(processes)}): os.fork()
blocks = []
while True:
    blocks.append(mmap.mmap(-1, 1 << 26, mmap.MAP_PRIVATE))
    blocks[-1].madvise(mmap.${advice})
    blocks[-1][::4096] = bytes(1 << 14)`;

/** Python programs that fill memory as fast as they can, and never stop. NumPy asks for huge pages in the same way. */
export const MEMORY_HOGS = {
  'one process': fill(1, 'MADV_NORMAL'),
  'one process with huge pages': fill(1, 'MADV_HUGEPAGE'),
  '128 processes': fill(128, 'MADV_NORMAL'),
  '128 processes with huge pages': fill(128, 'MADV_HUGEPAGE'),
};
