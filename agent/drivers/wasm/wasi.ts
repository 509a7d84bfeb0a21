import { WASI_MODULE, WASI_TYPES } from '#contract/wasm/wasi-imports.ts';

import { seededBytes, type SeededBytes } from './seeded-random.ts';
import type { ByteSink, ByteSource } from './standard-streams.ts';

/**
 * A deterministic WASI preview 1: the standard streams, the arguments, and nothing else of the host.
 *
 * The same module with the same arguments and input gets the same results on every machine: the clock is virtual (it starts at 0 and
 * advances by one microsecond per read), random numbers are seeded by the arguments, the environment is empty and no directory is open.
 * Only the bits of a NaN can differ, so a job that writes them to its output may produce different bytes on x64 and arm64.
 */

const OK = 0;
const BADF = 8;
const NOSYS = 52;
const SPIPE = 70;
const NANOSECONDS_PER_READ = 1000n;
/** Rights of fd_read and fd_write. Without the right to seek a C library treats the stream as a pipe. */
const RIGHT_READ = 2n;
const RIGHT_WRITE = 64n;

/** What every module sees as its own name: the file's real name differs between machines. */
const PROGRAM_NAME = 'module.wasm';

export interface WasiStreams {
  stdin: ByteSource;
  stdout: ByteSink;
  stderr: ByteSink;
}

/** Thrown through the module by proc_exit. No module can catch it: exceptions are refused by `validateModule`. */
class Exit {
  readonly code: number;
  constructor(code: number) {
    this.code = code;
  }
}

type Call = (...values: number[]) => number;

/** The WASI state that a checkpoint must contain. */
export interface WasiState {
  readonly nanoseconds: bigint;
  readonly random: readonly [number, number, number, number];
}

/** The state between two steps of a module. */
export interface StateBetweenSteps extends WasiState {
  readonly steps: number;
  readonly memory: WebAssembly.Memory;
  /** Makes the module copy its globals and tables into its memory. Null if it does not support checkpoints. */
  readonly save: (() => void) | null;
}

export interface WasiRun {
  /** Called with the new instance's memory before any of its code runs. */
  readonly instantiated?: (memory: WebAssembly.Memory) => void;
  /** Called after each step that is not the last. */
  readonly between?: (pause: StateBetweenSteps) => void;
  /** Resumes from this state instead of calling `_start`; `fill` restores the memory. */
  readonly from?: WasiState & { readonly steps: number; readonly fill: (memory: WebAssembly.Memory) => void };
}

/**
 * Runs a new instance of a module that `validateModule` has accepted, and returns its exit code (0 if it returns without `proc_exit`).
 * Traps and the errors of the streams are thrown.
 *
 * If the module exports `corpgrid_step`, that function is called until it returns 0. A module that also exports `corpgrid_checkpoint` and
 * `corpgrid_restore` can be stopped between two steps and resumed elsewhere from its memory. Those two functions copy any state outside the
 * memory (globals, tables) into it and back.
 */
export function runWasi(module: WebAssembly.Module, args: readonly string[], streams: WasiStreams, run: WasiRun = {}): number {
  let memory: WebAssembly.Memory | undefined;
  const access = memoryAccess(() => memory?.buffer ?? new ArrayBuffer(0));
  const random = seededBytes(args);
  const clock = { nanoseconds: run.from?.nanoseconds ?? 0n };
  if (run.from !== undefined) random.resume(run.from.random);
  const offered = { ...argumentCalls(args, random, access), ...clockCalls(clock, access), ...streamCalls(streams, access) };
  const imports: Record<string, Call> = {};
  for (const name of WASI_TYPES.keys()) imports[name] = refusal(name);
  Object.assign(imports, offered);
  const instance = new WebAssembly.Instance(module, { [WASI_MODULE]: imports });
  const { memory: exportedMemory, _start: start } = instance.exports;
  const { corpgrid_step: step, corpgrid_checkpoint: save, corpgrid_restore: restore } = instance.exports;
  if (!(exportedMemory instanceof WebAssembly.Memory) || typeof start !== 'function') throw new Error('not a validated module');
  memory = exportedMemory;
  run.instantiated?.(memory);
  const canSave = typeof save === 'function' && typeof restore === 'function' ? (): void => void save() : null;
  let steps = run.from?.steps ?? 0;
  try {
    if (run.from === undefined) {
      start();
    } else {
      run.from.fill(exportedMemory);
      if (typeof restore !== 'function') throw new Error('the module cannot resume from a checkpoint');
      restore();
    }
    if (typeof step !== 'function') return 0;
    while (step() !== 0) {
      steps += 1;
      run.between?.({ steps, memory: exportedMemory, save: canSave, nanoseconds: clock.nanoseconds, random: random.state() });
    }
    return 0;
  } catch (error) {
    if (error instanceof Exit) return error.code;
    throw error;
  }
}

/** A WASI call that always fails. Only the three standard streams are open, and calls that do not concern files are not implemented. */
function refusal(name: string): Call {
  const answer = /^(fd|path|sock)_/.test(name) ? BADF : NOSYS;
  return () => answer;
}

interface MemoryAccess {
  /** A window into the memory; throws a RangeError when it is not all inside. */
  slice(pointer: number, length: number): Uint8Array;
  getU32(pointer: number): number;
  setU32(pointer: number, value: number): void;
  setU64(pointer: number, value: bigint): void;
}

/** Pointers come from the module as signed numbers. The buffer is fetched on each access, because growing the memory replaces it. */
function memoryAccess(buffer: () => ArrayBufferLike): MemoryAccess {
  let view = new DataView(buffer());
  const current = (): DataView => {
    const now = buffer();
    if (view.buffer !== now) view = new DataView(now);
    return view;
  };
  return {
    slice: (pointer, length) => new Uint8Array(buffer(), pointer >>> 0, length >>> 0),
    getU32: (pointer) => current().getUint32(pointer >>> 0, true),
    setU32: (pointer, value) => current().setUint32(pointer >>> 0, value, true),
    setU64: (pointer, value) => current().setBigUint64(pointer >>> 0, value, true),
  };
}

function argumentCalls(args: readonly string[], random: SeededBytes, access: MemoryAccess): Record<string, Call> {
  const encoder = new TextEncoder();
  // A zero byte inside an argument would truncate it in C but not in other languages.
  const encoded = [PROGRAM_NAME, ...args].map((argument) => encoder.encode(`${argument.replaceAll('\0', '')}\0`));
  return {
    args_sizes_get(count, size) {
      access.setU32(count ?? 0, encoded.length);
      access.setU32(
        size ?? 0,
        encoded.reduce((total, argument) => total + argument.length, 0),
      );
      return OK;
    },
    args_get(pointers, bytes) {
      let pointerAt = (pointers ?? 0) >>> 0;
      let byteAt = (bytes ?? 0) >>> 0;
      for (const argument of encoded) {
        access.setU32(pointerAt, byteAt);
        access.slice(byteAt, argument.length).set(argument);
        pointerAt += 4;
        byteAt += argument.length;
      }
      return OK;
    },
    environ_sizes_get(count, size) {
      access.setU32(count ?? 0, 0);
      access.setU32(size ?? 0, 0);
      return OK;
    },
    environ_get: () => OK,
    random_get(pointer, length) {
      random.fill(access.slice(pointer ?? 0, length ?? 0));
      return OK;
    },
    proc_exit(code) {
      throw new Exit((code ?? 0) >>> 0);
    },
    sched_yield: () => OK,
  };
}

function clockCalls(clock: { nanoseconds: bigint }, access: MemoryAccess): Record<string, Call> {
  return {
    clock_res_get(_clock, result) {
      access.setU64(result ?? 0, NANOSECONDS_PER_READ);
      return OK;
    },
    clock_time_get(_clock, _precision, result) {
      clock.nanoseconds += NANOSECONDS_PER_READ;
      access.setU64(result ?? 0, clock.nanoseconds);
      return OK;
    },
  };
}

function streamCalls({ stdin, stdout, stderr }: WasiStreams, access: MemoryAccess): Record<string, Call> {
  const isStream = (descriptor: number | undefined): boolean => descriptor === 0 || descriptor === 1 || descriptor === 2;
  /** Visits the buffers of a scattered read or gathered write until one is not used up, and returns the bytes moved. */
  const eachBuffer = (vectors: number, count: number, move: (bytes: Uint8Array) => number): number => {
    let total = 0;
    for (let i = 0; i < count >>> 0; i++) {
      const at = (vectors >>> 0) + i * 8;
      const bytes = access.slice(access.getU32(at), access.getU32(at + 4));
      const moved = move(bytes);
      total += moved;
      if (moved < bytes.length) break;
    }
    return total;
  };
  return {
    fd_read(descriptor, vectors, count, result) {
      if (descriptor !== 0) return BADF;
      access.setU32(
        result ?? 0,
        eachBuffer(vectors ?? 0, count ?? 0, (bytes) => stdin.read(bytes)),
      );
      return OK;
    },
    fd_write(descriptor, vectors, count, result) {
      if (descriptor !== 1 && descriptor !== 2) return BADF;
      const sink = descriptor === 1 ? stdout : stderr;
      const total = eachBuffer(vectors ?? 0, count ?? 0, (bytes) => {
        sink.write(bytes);
        return bytes.length;
      });
      access.setU32(result ?? 0, total);
      return OK;
    },
    fd_close: (descriptor) => (isStream(descriptor) ? OK : BADF),
    fd_seek: (descriptor) => (isStream(descriptor) ? SPIPE : BADF),
    fd_tell: (descriptor) => (isStream(descriptor) ? SPIPE : BADF),
    fd_fdstat_get(descriptor, result) {
      if (!isStream(descriptor)) return BADF;
      const at = (result ?? 0) >>> 0;
      access.slice(at, 24).fill(0);
      access.setU64(at + 8, descriptor === 0 ? RIGHT_READ : RIGHT_WRITE);
      return OK;
    },
    fd_filestat_get(descriptor, result) {
      if (!isStream(descriptor)) return BADF;
      access.slice(result ?? 0, 64).fill(0);
      return OK;
    },
  };
}
