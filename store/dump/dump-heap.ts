import { setFlagsFromString } from 'node:v8';

/** The version that the flags were measured with. Another one may not know them. */
const MEASURED_MAJOR = 26;

/**
 * Tunes V8 for a process that only writes or reads an export. Every 32 MiB of passing buffers would start a full collection, which takes a
 * third of the CPU time, and the heap would fill with garbage for as long as the work lasts.
 */
export function tuneHeapForDump(): void {
  if (Number.parseInt(process.versions.node, 10) !== MEASURED_MAJOR) return;
  setFlagsFromString('--external-memory-accounted-in-global-limit');
  setFlagsFromString('--no-concurrent-array-buffer-sweeping');
  setFlagsFromString('--semi-space-growth-factor=1');
  setFlagsFromString('--heap-growing-percent=50');
}
