/** Signals that a process raises by a fault of its own. SIGKILL comes from outside, and SIGBUS from a model file that became unreadable. */
const FAULT_SIGNALS: ReadonlySet<string> = new Set(['SIGABRT', 'SIGSEGV', 'SIGILL', 'SIGFPE', 'SIGTRAP']);
/** Windows ends a faulting process with an NTSTATUS error as its exit code. */
const FIRST_NTSTATUS_ERROR = 0xc000_0000;

/** Whether an engine's process crashed, as opposed to being stopped or killed. */
export function isCrash(code: number | null, signal: string | null): boolean {
  return signal === null ? (code ?? 0) >= FIRST_NTSTATUS_ERROR : FAULT_SIGNALS.has(signal);
}

/** ggml aborts after this line, but first prints where the error was. */
export const GPU_ERROR = /\b(?:CUDA|ROCm|MUSA) error: .+/;

/** Keeps the line of an engine's output that best explains its end: a GPU's error, or else the last one. */
export class ExitCause {
  #line = '';

  read(line: string): void {
    if (!GPU_ERROR.test(this.#line)) this.#line = line;
  }

  /** @param how the exit code or signal, in words */
  explain(how: string): string {
    return this.#line === '' ? how : `${how}; it last wrote: ${this.#line.slice(0, 500)}`;
  }
}
