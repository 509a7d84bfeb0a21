import { readdirSync, readFileSync } from 'node:fs';

/** The processes below `pid` that compute with ggml, and the vector instructions of the CPU back end that each has loaded. Linux only. */
export function enginesBelow(pid: number): { readonly pid: number; readonly vectors: string }[] {
  try {
    const children = readdirSync(`/proc/${pid}/task`).flatMap(
      (task) => readFileSync(`/proc/${pid}/task/${task}/children`, 'utf8').match(/\d+/g) ?? [],
    );
    const [, variant] = /libggml-cpu-([a-z\d]+)/.exec(readFileSync(`/proc/${pid}/maps`, 'utf8')) ?? [];
    return [...(variant === undefined ? [] : [{ pid, vectors: vectorsOf(variant) }]), ...children.map(Number).flatMap(enginesBelow)];
  } catch {
    // The process has ended meanwhile.
    return [];
  }
}

function vectorsOf(variant: string): string {
  if (['haswell', 'alderlake'].includes(variant)) return 'AVX2';
  return /lake|zen4/.test(variant) ? 'AVX-512' : variant;
}

/** Lets a process run for 10 ms at a time, and for 1 / `factor` of all time. Returns a function that ends this. */
export function slowDown(pid: number, factor: number): () => void {
  let tick = 0;
  const timer = setInterval(() => process.kill(pid, tick++ % factor === 0 ? 'SIGCONT' : 'SIGSTOP'), 10);
  return () => {
    clearInterval(timer);
    process.kill(pid, 'SIGCONT');
  };
}
