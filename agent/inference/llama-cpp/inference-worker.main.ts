import { setImmediate as yieldToLoop } from 'node:timers/promises';
import type { MessagePort } from 'node:worker_threads';

import { expose } from 'comlink';

import { realHost } from '#runtime/host.ts';
import { releaseMemory } from '#runtime/os/release-memory.ts';

import { type LoadOptions, shortReason, type ToHost } from '../host-protocol.ts';
import { type Engine, startEngine, type WholeModel } from './engine.ts';
import { Evaluating } from './evaluating.ts';
import { Generations } from './generations.ts';
import { createOutbox } from './outbox.ts';
import { SavedStates } from './saved/saved-states.ts';

/**
 * The worker thread that runs the engine. Piscina calls `serve` once, and that call lasts until `control` closes. `control` carries comlink
 * calls, and `stream` carries the commands and tokens of generations as plain messages.
 */
export interface WorkerPorts {
  readonly control: MessagePort;
  readonly stream: MessagePort;
  /** See `newBusyFlag`. */
  readonly busy: Int32Array;
}

/** The worker's methods, which the host's main thread calls through comlink. */
export interface WorkerControl {
  /** Starts the engine and estimates the model's memory in bytes. */
  estimate(options: LoadOptions): Promise<number>;
  load(options: LoadOptions): Promise<void>;
  stats(): WorkerStats;
  /** Ends all generations and frees all memory. The thread may be terminated afterwards. */
  unload(): Promise<void>;
}

export interface WorkerStats {
  readonly memoryBytes: number;
  readonly contextSize: number;
  readonly running: number;
  readonly waiting: number;
}

/** Commands that arrive through the stream. */
export type StreamCommand = Extract<ToHost, { type: 'generate' | 'compute' | 'cancel' | 'credit' | 'threads' | 'savedBudget' }>;

/** The add-on can reject a call before it has passed on the log lines of that call, in the same iteration of the event loop. */
async function throwAfterLog(error: unknown): Promise<never> {
  await yieldToLoop();
  throw error;
}

export async function serve({ control, stream, busy }: WorkerPorts): Promise<void> {
  const host = realHost();
  const send = createOutbox(host, (messages) => stream.postMessage(messages));
  const evaluating = new Evaluating(host, (count, computes) => send({ type: 'tick', evaluating: count, computes }), busy);
  const log = (level: 'info' | 'warn', text: string): void => send({ type: 'log', level, text: text.slice(0, 2000) });
  const grown = (memoryBytes: number): void => send({ type: 'grown', memoryBytes });
  const onLoadProgress = (share: number): void => send({ type: 'loadProgress', share: Math.min(share, 1) });
  const saved = new SavedStates((use, ownBytes) => send({ type: 'saved', use, ownBytes }));
  let engine: Engine | undefined;
  let loaded: WholeModel | undefined;
  let generations: Generations | undefined;

  // If this thread died during a batch, the process would abort before it could report the error.
  process.on('uncaughtException', (error) => send({ type: 'defect', reason: shortReason(error) }));
  process.on('unhandledRejection', (error) => send({ type: 'defect', reason: shortReason(error) }));

  const start = async (options: LoadOptions): Promise<Engine> =>
    (engine ??= await startEngine(options.gpu, { host, evaluating, log, grown, onLoadProgress, isDedicated: options.isDedicated }));

  const api: WorkerControl = {
    estimate: async (options) => (await start(options)).estimate(options).catch(throwAfterLog),
    async load(options) {
      loaded = await (await start(options)).load(options).catch(throwAfterLog);
      generations = new Generations({ host, loaded, evaluating, send, saved });
      releaseMemory();
    },
    stats: () => ({
      memoryBytes: loaded?.memoryBytes ?? 0,
      contextSize: loaded?.options.contextSize ?? 0,
      running: generations?.running ?? 0,
      waiting: generations?.waiting ?? 0,
    }),
    async unload() {
      await generations?.drain();
      saved.setBudget(0);
      await loaded?.dispose();
      await engine?.dispose();
      generations = undefined;
      loaded = undefined;
      engine = undefined;
    },
  };

  stream.on('message', (command: StreamCommand) => {
    if (command.type === 'cancel') generations?.cancel(command.id);
    else if (command.type === 'credit') generations?.credit(command.id, command.tokens);
    else if (command.type === 'threads') engine?.useThreads(command.threads);
    else if (command.type === 'savedBudget') saved.setBudget(command.bytes);
    else if (generations !== undefined) generations.enqueue(command);
    else {
      const end = { outcome: 'failed', code: 'NOT_READY', reason: 'no model is loaded', promptTokens: 0, completionTokens: 0 } as const;
      send({ type: 'ended', id: command.id, end });
    }
  });

  expose(api, control);
  await new Promise<void>((resolve) => {
    control.once('close', resolve);
  });
  stream.close();
}
