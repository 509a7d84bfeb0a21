/** Signals that a process raises by a fault of its own. SIGKILL comes from outside, and SIGBUS from a model file that became unreadable. */
const FAULT_SIGNALS: ReadonlySet<string> = new Set(['SIGABRT', 'SIGSEGV', 'SIGILL', 'SIGFPE', 'SIGTRAP']);
/** Windows ends a faulting process with an NTSTATUS error as its exit code. */
const FIRST_NTSTATUS_ERROR = 0xc000_0000;

/** Whether an engine's process crashed, as opposed to being stopped or killed. */
export function isCrash(code: number | null, signal: string | null): boolean {
  return signal === null ? (code ?? 0) >= FIRST_NTSTATUS_ERROR : FAULT_SIGNALS.has(signal);
}
