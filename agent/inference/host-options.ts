import { availableParallelism } from 'node:os';

import type { KvCacheType } from '#contract/gguf/memory-estimate.ts';
import type { Host } from '#runtime/actor/host.ts';

import type { StartEngine } from './engine.ts';
import type { CheckedFile, LoadedAdapter, ModelFile } from './model-file.ts';

export interface InferenceHostOptions {
  readonly host: Host;
  /** Null for an engine that keeps its models itself. */
  readonly modelPath: string | null;
  readonly name: string;
  /** Tokens that prompt and answer of one generation may have together. */
  readonly contextSize: number;
  /** Generations at once. More wait. Each takes the memory of a whole context. */
  readonly sequences: number;
  /** Default: `f16`. */
  readonly kvCache?: KvCacheType | undefined;
  /** Default: `defaultThreads()`. All cores would collapse on a busy machine, as the engine's threads spin. */
  readonly threads?: number;
  /** Runs the built-in engine at normal instead of low priority. */
  readonly isDedicated?: boolean | undefined;
  /** The agent's own environment, of which a few names are passed on. Default: this process's. */
  readonly environment?: Readonly<Record<string, string | undefined>>;
  readonly log: HostLog;
  onState(state: ModelState, memoryBytes: number, reason?: string): void;
  /** Called while the model is loading, with the share of the weights that is read. Only the built-in engine reports it. */
  onLoadProgress?(share: number): void;
  /** Default: node-llama-cpp in a process of its own. */
  readonly engine?: StartEngine | undefined;
  /** What the file must hash to; anything else is not loaded. Default: what `file` says. */
  readonly sha256?: string;
  /** What was learned of the file before: an unchanged one is not hashed again, and a changed one not loaded. */
  readonly file?: ModelFile;
  /** Changes the model, which `checkAdapterFile` has found it to fit. */
  readonly adapter?: LoadedAdapter | undefined;
  /** The file with which the model reads images. */
  readonly projector?: CheckedFile | undefined;
  readonly limits?: Partial<HostLimits>;
}

export type ModelState = 'loading' | 'ready' | 'unloaded' | 'failed';

/** A pino logger fits as it is. */
export interface HostLog {
  info(fields: object, message: string): void;
  warn(fields: object, message: string): void;
}

export interface HostLimits {
  /** Loading may take this long. */
  readonly loadMs: number;
  /** The engine may compute one batch for this long. */
  readonly silenceMs: number;
  /** Its process may stand still for this long: while the engine computes it says so every 5 s, and it takes at once what it is asked. */
  readonly frozenMs: number;
  readonly drainMs: number;
  readonly killMs: number;
  /** Credit that a generation starts with, in tokens. */
  readonly credit: number;
  /** Memory of the process beside the model: Node, the engine, what GPU drivers map, and requests that wait. */
  readonly overheadBytes: number;
}

export const LIMITS: HostLimits = {
  loadMs: 600_000, silenceMs: 60_000, frozenMs: 15_000, drainMs: 5_000, killMs: 10_000, credit: 256, overheadBytes: 1024 ** 3,
}; // prettier-ignore

/** All cores but one, and at most 8: more only wait for memory. */
export function defaultThreads(): number {
  return Math.min(8, Math.max(1, availableParallelism() - 1));
}
