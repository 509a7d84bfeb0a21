import type { GenerationArgs } from '#actors/generation/generation-args.ts';
import type { TaskValues } from '#actors/generation/generation-sink.ts';
import { estimateTokenCount } from '#actors/generation/generation-work.ts';
import type { GenerationRef } from '#actors/generation/generation.protocol.ts';
import { knownContext } from '#actors/model-pool/found-models.ts';
import type { FoundModel } from '#actors/model-pool/model-pool.protocol.ts';
import type { ServerSigns } from '#contract/inference/generation-end.ts';
import type { ModelTask } from '#contract/inference/model-task.ts';
import { UPSTREAM_SIZE } from '#contract/inference/models.ts';
import type { GridError } from '#runtime/errors.ts';

import type { GatewayArgs } from '../context.ts';
import { ModelRefused, requestCancelled } from './errors.ts';

/** The limits of a piece. They double while pieces take less than `QUICK_MS`, because messages and small batches then cost throughput. */
const PIECE = { inputs: 16, tokens: 2_000 };
const QUICK_MS = 1_000;
const MAX_SCALE = 8;
/** An embedding with more inputs counts as pieces even if one piece has them all, and so leaves each replica a slot for queries. */
const MAX_QUERY_INPUTS = 4;

export interface TaskWork {
  readonly task: ModelTask;
  /** A replica has taken the task, or a piece of it. */
  started?(): void;
  /** Receives the values in the order of the inputs. */
  values(values: TaskValues): void;
}

interface TaskEnd {
  /** The tokens for which the key is charged. After a failure, they are those of the finished pieces. */
  promptTokens: number;
  /** The device that has shown `signs`, or else the one that has computed the first piece. */
  device?: string;
  signs?: ServerSigns | undefined;
  failure?: GridError;
}

interface Piece {
  readonly values: TaskValues[];
  isDone: boolean;
}

type SharedArgs = Omit<Parameters<GatewayArgs['generate']>[0], 'generation' | 'work' | 'sink'>;

/** Empty if the task must stay whole: servers may differ in their weights, and a server's scores are converted request by request. */
function divisibleInputs(task: ModelTask, { model, hasUnidentifiedWeights, variants }: FoundModel): readonly unknown[] {
  if (task.kind === 'rerank') return model.size === UPSTREAM_SIZE ? [] : task.documents;
  return task.kind === 'embedding' && hasUnidentifiedWeights !== true && !variants?.upstreams ? task.inputs : [];
}

function pieceOf(task: ModelTask, from: number, to: number): ModelTask {
  if (task.kind === 'rerank') return { ...task, documents: task.documents.slice(from, to), firstIndex: from };
  return task.kind === 'embedding' ? { ...task, inputs: task.inputs.slice(from, to), firstIndex: from } : task;
}

/**
 * Runs a task, and divides the inputs of an embedding or reranking into pieces, each with a generation of its own. The next piece asks for
 * a slot when the previous one has got one. A request thus fills the free slots, but has only one place in the queue. The first failure
 * ends all pieces.
 */
export class TaskPieces {
  readonly #args: Pick<GatewayArgs, 'generate' | 'randomId' | 'host'>;
  readonly #found: FoundModel;
  readonly #work: TaskWork;
  readonly #shared: SharedArgs;
  readonly #inputs: readonly unknown[];
  readonly #running = new Set<GenerationRef>();
  /** In the order of their inputs. */
  readonly #undelivered: Piece[] = [];
  readonly #end: TaskEnd = { promptTokens: 0 };
  readonly #over = Promise.withResolvers<TaskEnd>();
  #scale = 1;

  constructor(args: Pick<GatewayArgs, 'generate' | 'randomId' | 'host'>, found: FoundModel, work: TaskWork, shared: SharedArgs) {
    this.#args = args;
    this.#found = found;
    this.#work = work;
    this.#shared = shared;
    this.#inputs = divisibleInputs(work.task, found);
    this.#start(0);
  }

  /** Resolves when all pieces have ended, so that the usage is complete. */
  get over(): Promise<TaskEnd> {
    return this.#over.promise;
  }

  cancel(): void {
    this.#end.failure ??= requestCancelled();
    for (const ref of this.#running) ref.cancel();
  }

  #endOfPiece(from: number): number {
    const last = Math.min(this.#inputs.length, from + PIECE.inputs * this.#scale);
    let to = from;
    for (let tokens = 0; to < last && tokens < PIECE.tokens * this.#scale; to++) tokens += estimateTokenCount(this.#inputs[to]);
    return to;
  }

  #start(from: number): void {
    const { generate, randomId, host } = this.#args;
    const { task } = this.#work;
    const scale = this.#scale;
    const to = this.#endOfPiece(from);
    const rest = this.#inputs.length - to;
    const isQuery = from + rest === 0 && (to <= MAX_QUERY_INPUTS || this.#work.task.kind === 'rerank');
    const place: GenerationArgs['piece'] = isQuery ? undefined : { isFirst: from === 0, following: Math.ceil(rest / (to - from)) };
    const piece: Piece = { values: [], isDone: false };
    let startedAt: number | undefined;
    this.#undelivered.push(piece);
    const ref = generate({
      ...this.#shared,
      generation: randomId(),
      work: { task: place === undefined ? task : pieceOf(task, from, to) },
      piece: place,
      sink: {
        started: (device) => {
          const restarts = this.#shared.restartsValues === true;
          if (restarts) piece.values.length = 0;
          if (restarts || this.#end.device === undefined) this.#end.device = device;
          this.#work.started?.();
          if (startedAt === undefined && rest > 0 && this.#end.failure === undefined) this.#start(to);
          startedAt = host.clock.now();
        },
        text: () => {},
        values: (values) => void piece.values.push({ ...values, from: from + values.from }),
        ended: ({ finish, promptTokens, signs, device }) => {
          if (signs !== undefined) Object.assign(this.#end, { signs, device });
          else if (from === 0 && this.#end.signs === undefined && device) this.#end.device = device;
          this.#end.promptTokens += promptTokens;
          if (host.clock.now() - (startedAt ?? 0) < QUICK_MS) this.#scale = Math.max(this.#scale, Math.min(2 * scale, MAX_SCALE));
          piece.isDone = true;
          this.#ended(ref, finish === 'cancelled' ? requestCancelled() : undefined);
        },
        failed: (error) => this.#ended(ref, error),
        refused: (why) => this.#ended(ref, new ModelRefused(why, knownContext(this.#found), true)),
      },
    });
    this.#running.add(ref);
  }

  #ended(ref: GenerationRef, failure: GridError | undefined): void {
    this.#running.delete(ref);
    if (failure !== undefined && this.#end.failure === undefined) {
      this.#end.failure = failure;
      for (const other of this.#running) other.refused();
    }
    while (this.#undelivered[0]?.isDone === true) for (const values of this.#undelivered.shift()?.values ?? []) this.#work.values(values);
    if (this.#running.size === 0) this.#over.resolve(this.#end);
  }
}
