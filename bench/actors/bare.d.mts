/** The interface that the benchmark programs need from a runtime: actors with one function each, and numbers as messages. */
export interface Runtime<A> {
  spawn(make: (self: A) => (message: number) => void): A;
  send(actor: A, message: number): void;
  stop(actor: A): void;
}

/** `n` messages (or actors) took `ms` milliseconds of the main thread's CPU time. */
export interface Run {
  readonly n: number;
  readonly ms: number;
}

export type ProgramName = 'pingPong' | 'counting' | 'forkJoin' | 'ring' | 'big' | 'spawn';

export const bare: Runtime<unknown>;
export const programs: Readonly<Record<ProgramName, <A>(runtime: Runtime<A>, scale: number) => Promise<Run>>>;
export function cpuMs(): number;
