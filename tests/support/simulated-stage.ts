import type { GenerationHandle } from '#agent/inference/engine-client.ts';
import type { InferenceHost } from '#agent/inference/inference-host.ts';
import type { GenerationSink } from '#agent/inference/running-generations.ts';
import type { StartStage } from '#agent/models/model-stages.ts';
import { BadFrame, FrameReader, FrameWriter, routeOf } from '#contract/inference/stage-frame.ts';

import { auditedTexts } from './simulated-engine.ts';

type Options = Parameters<StartStage>[0];

/** How a machine's stages misbehave. Tests change it at any time. */
export interface StageFaults {
  /** It computes wrong values. */
  lies?: boolean;
  /** It swallows frames. */
  hangs?: boolean;
  /** It sends this many frames with NaN. */
  garbles?: number;
  /** It answers each frame twice. */
  floods?: boolean;
  failsToLoad?: boolean;
}

interface Run {
  readonly sink: GenerationSink;
  position: number;
  readonly end: number;
  /** The sampling seed of its request. */
  readonly seed: number;
}

const STEP_MS = 10;
/** A row starts at its request's seed times this, so that each stage can tell whose data it has. */
const SEED_UNIT = 1_000;
const LOAD_MS = 100;
const ROUTE_TIMEOUT_MS = 5_000;
const PROOF = { engine: 'simulated cpu', prompt: 'a'.repeat(64) };

/**
 * A stage without an engine, which uses real frames. A row is one number, to which each stage adds its number of layers. The token at a
 * position is that position, plus whatever the row lacks or exceeds after all layers.
 */
export class SimulatedStage {
  readonly #options: Options;
  readonly #faults: StageFaults;
  readonly #onRow: (seed: number) => void;
  readonly #runs: Run[] = [];
  #state: 'absent' | 'loading' | 'ready' = 'absent';
  #reader: FrameReader | undefined;
  #writer: FrameWriter | undefined;
  /** For the head: the run whose row is on its way, and the route's deadline. */
  #flight: { readonly run: Run; readonly timer: { cancel(): void } } | undefined;
  readonly model: InferenceHost;

  constructor(options: Options, faults: StageFaults, onRow: (seed: number) => void = () => {}) {
    this.#onRow = onRow;
    this.#options = options;
    this.#faults = faults;
    const state = (): string => this.#state;
    this.model = {
      get ready() {
        return state() === 'ready';
      },
      get absent() {
        return state() === 'absent';
      },
      memoryBytes: (options.slice.layers.to - options.slice.layers.from) * 128 * 1024 ** 2,
      pid: undefined,
      gpus: [],
      offload: undefined,
      load: () => this.#load(),
      unload: async () => this.#exit('unloaded'),
      useThreads() {},
      generate: ({ request }, sink) =>
        this.#begin({ sink, position: request.resume?.tokens.length ?? 0, end: request.sampling.maxTokens, seed: request.sampling.seed }),
      compute: ({ task }, sink) => {
        const gaps = task.kind === 'audit' ? [...task.tokens.map((token, position) => Math.abs(token - position) * 10), 0] : [];
        options.host.scheduler.after(STEP_MS, () => {
          sink.values?.({ from: 0, gaps, prompt: PROOF.prompt, ...(task.kind === 'audit' && { texts: auditedTexts(task) }) });
          sink.ended({ outcome: 'stop', promptTokens: 1, completionTokens: 0, retryable: false });
        });
        return { cancel() {}, credit() {} };
      },
    };
  }

  get layers(): Options['slice']['layers'] {
    return this.#options.slice.layers;
  }

  crash(): void {
    this.#exit('failed');
  }

  hold(): void {
    this.#flight?.timer.cancel();
    this.#flight = undefined;
    this.#writer = undefined;
  }

  reroute(route: number): void {
    this.hold();
    this.#open(route);
    this.#next();
  }

  receive(frame: Uint8Array): void {
    const { host, slice } = this.#options;
    const isHead = slice.layers.to === slice.modelLayers;
    if (this.#state !== 'ready' || this.#faults.hangs === true) return;
    if (!isHead && routeOf(frame) > (this.#reader?.route ?? 0)) this.#open(routeOf(frame));
    const writer = this.#writer;
    if (routeOf(frame) !== writer?.route) return;
    try {
      const [row = 0] = this.#reader?.read(frame)?.rows ?? [];
      if (row >= SEED_UNIT) this.#onRow(Math.floor(row / SEED_UNIT));
      const value = row + slice.layers.to - slice.layers.from + Number(this.#faults.lies === true);
      host.scheduler.after(STEP_MS, () => {
        if (this.#writer !== writer) return;
        if (isHead) this.#sample(value);
        else this.#send(value);
      });
    } catch (error) {
      if (!(error instanceof BadFrame)) throw error;
      this.hold();
      this.#options.onRouteFailure({ route: writer.route, code: 'BAD_FRAME', reason: error.message });
    }
  }

  #open(route: number): void {
    this.#reader = new FrameReader(route, { width: 1, sequences: 1, contextSize: 1 });
    this.#writer = new FrameWriter(route, 1);
  }

  #send(value: number): void {
    const { garbles = 0, floods } = this.#faults;
    this.#faults.garbles = Math.max(0, garbles - 1);
    const batch = {
      segments: [{ sequence: 0, position: 0, rows: 1, checkpoint: false }],
      rows: Float32Array.of(garbles > 0 ? NaN : value),
    };
    for (let n = floods === true ? 2 : 1; n > 0; n--) for (const frame of this.#writer?.framesOf(batch) ?? []) this.#options.onFrame(frame);
  }

  #next(): void {
    const [run] = this.#runs;
    const route = this.#writer?.route;
    if (run === undefined || route === undefined || this.#flight !== undefined) return;
    const timer = this.#options.host.scheduler.after(ROUTE_TIMEOUT_MS, () => {
      this.hold();
      this.#options.onRouteFailure({ route, code: 'ROUTE_SILENT', reason: 'no frame came back' });
    });
    this.#flight = { run, timer };
    this.#send(run.seed * SEED_UNIT);
  }

  #sample(value: number): void {
    const { run, timer } = this.#flight ?? {};
    timer?.cancel();
    this.#flight = undefined;
    if (run !== undefined && this.#remove(run)) {
      const token = run.position + value - run.seed * SEED_UNIT - this.#options.slice.modelLayers;
      run.sink.tokens(run.position++, [token], `${token} `);
      if (run.position < run.end) this.#runs.push(run);
      else run.sink.ended({ outcome: 'length', promptTokens: 1, completionTokens: run.end, retryable: false, proof: PROOF });
    }
    this.#next();
  }

  #begin(run: Run): GenerationHandle {
    const { scheduler } = this.#options.host;
    const pulse = (): void => {
      if (!this.#runs.includes(run)) return;
      run.sink.alive?.();
      scheduler.after(5_000, pulse);
    };
    this.#runs.push(run);
    scheduler.after(5_000, pulse);
    this.#next();
    const end = { outcome: 'cancelled', promptTokens: 1, completionTokens: 0, retryable: false } as const;
    return { cancel: () => void (this.#remove(run) && scheduler.microtask(() => run.sink.ended(end))), credit() {} };
  }

  #remove(run: Run): boolean {
    return this.#runs.includes(run) && this.#runs.splice(this.#runs.indexOf(run), 1).length > 0;
  }

  async #load(): Promise<void> {
    this.#state = 'loading';
    this.#options.onState('loading', 0);
    await new Promise<void>((resolve) => this.#options.host.scheduler.after(LOAD_MS, resolve));
    if (this.#faults.failsToLoad === true) this.#exit('failed');
    if (this.#state !== 'loading') return;
    this.#state = 'ready';
    this.#options.onState('ready', this.model.memoryBytes);
  }

  #exit(state: 'failed' | 'unloaded'): void {
    this.#state = 'absent';
    this.hold();
    const reason = 'its process ended';
    for (const { sink } of this.#runs.splice(0))
      sink.ended({ outcome: 'failed', code: 'HOST_LOST', reason, promptTokens: 0, completionTokens: 0, retryable: true });
    this.#options.onState(state, 0, reason);
  }
}
