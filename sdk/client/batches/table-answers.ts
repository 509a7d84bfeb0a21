import type { Batch } from '../api/models.ts';
import type { GridApi } from '../grid-api.ts';
import { hasEnded } from './progress.ts';
import { answerOf, type Question, type Questions } from './questions.ts';
import { type Failure, failureOf, linesOfFile, type ResponseLine, type ServerSigns } from './responses.ts';
import type { StoredAnswer, StoredAnswers, TablePlan } from './table-plan.ts';
import { differenceIn, type Doubt, lastingSigns, restartIn } from './weight-doubts.ts';

export type Problem = Omit<Failure, 'where'>;

/** The first row and the question of each `custom_id`. */
export type Requests = ReadonlyMap<string, readonly [row: number, question: Question]>;

/** What a server has reported about its weights. Undefined agrees with any value. */
type Weights = StoredAnswers['weights'];

interface Origin extends Omit<StoredAnswer, 'text'> {
  readonly weights?: Weights;
  /** Only a batch has the signs of a restart. */
  readonly served?: (ServerSigns & { readonly run: string }) | undefined;
}

const CHANGED = { reason: 'the model or its settings were changed during the run' };
const MOVED = { reason: 'only another server has answered, which may have other weights; --all-servers keeps such answers' };

const runOf = ({ id, metadata }: Batch): string => metadata?.['run'] ?? id;

export const differ = (one: Weights, other: Weights): boolean => (one ?? other) !== (other ?? one);

/** The answers to a table's requests. The first that is added for a request stays. */
export class TableAnswers {
  /** By `custom_id`, like `problems`. */
  readonly texts = new Map<string, string>();
  readonly problems = new Map<string, Problem>();
  /** The ended batches that need not be read again. */
  readonly collected = new Set<string>();
  /** Those of this run's newest answer, or else those that the server lists, or else those of the newest earlier answer. */
  weights: Weights;
  /** The origin of all answers, unless the run may use all servers: that of the newest batch or answer. */
  server: string | undefined;
  readonly #api: Pick<GridApi, 'openFile'>;
  readonly #plan: TablePlan;
  readonly #requests: Requests;
  readonly #origins = new Map<string, Origin>();
  /** The newest answer of another server to each request. */
  readonly #ofOthers = new Map<string, Origin & StoredAnswer>();
  /** The answers about which `takeDoubt` has returned a cause. */
  doubted: ReadonlySet<string> = new Set();
  /** When the newest answer of this run with known weights was given. Neither batches nor their lines end in their order. */
  #newestAt = 0;

  constructor(api: Pick<GridApi, 'openFile'>, plan: TablePlan, requests: Requests) {
    this.#api = api;
    this.#plan = plan;
    this.#requests = requests;
    this.weights = plan.model.listed_weights;
  }

  /** The requests that only another server has answered. */
  get moved(): Set<string> {
    return new Set([...this.problems].flatMap(([id, problem]) => (problem === MOVED && !this.texts.has(id) ? id : [])));
  }

  /** All answers, and last those of other servers that `server` has not replaced, which `--all-servers` can still use. */
  get stored(): Map<string, StoredAnswer> {
    const all = new Map<string, StoredAnswer>(Array.from(this.texts, ([id, text]) => [id, { text, ...this.#originOf(id) }]));
    const others = [...this.#ofOthers].filter(([id, { weights }]) => !all.has(id) && !differ(this.weights, weights));
    // A later run finds these in their batches, and then asks about the restart.
    if (restartIn(others.flatMap(([, { served }]) => served ?? [])) !== undefined) return all;
    for (const [id, { text, signs, truncatedAt }] of others) all.set(id, { text, signs, truncatedAt, isReplaced: true });
    return all;
  }

  /** Turns the answers of all other servers into problems. */
  keepServer(origin: string | undefined): void {
    if (this.#plan.allServers || origin === undefined) return;
    this.server = origin;
    const isOther = (id: string): boolean => differ(origin, this.#originOf(id).signs?.origin);
    for (const [id, text] of this.texts) if (isOther(id)) this.#ofOthers.set(id, { ...this.#origins.get(id), text });
    this.#drop(isOther, MOVED);
  }

  #originOf(id: string): Omit<StoredAnswer, 'text'> {
    const { signs, truncatedAt } = this.#origins.get(id) ?? {};
    return { signs, truncatedAt };
  }

  /** The answer to a whole text is valid in any run, and one to a possibly truncated text only in a run that truncates alike. */
  accepts(id: string, { truncatedAt }: Omit<StoredAnswer, 'text'>): boolean {
    return this.#requests.has(id) && (truncatedAt === undefined || truncatedAt === this.#plan.metadata.truncated_at);
  }

  addStored({ answers, weights }: StoredAnswers): void {
    const usable = [...answers].filter(([id, answer]) => this.accepts(id, answer) && !this.texts.has(id));
    for (const [id, { text, ...origin }] of usable) this.#add(id, text, { weights, ...origin });
    if (usable.length > 0) this.weights ??= weights;
  }

  /**
   * Adds the answers and failures of an ended batch. It skips an earlier answer of other weights than the listed ones.
   *
   * @param age an earlier batch is older than all answers so far, and one of this run is newer
   * @param only the requests to take from it. Default: all
   */
  async collect(batch: Batch, age: 'earlier' | 'this run', only?: ReadonlySet<string>): Promise<void> {
    const { model, questions } = this.#plan;
    const ids: string[] = [];
    const truncatedAt = batch.metadata?.['truncated_at'];
    const isUsable = (id: string): boolean => this.accepts(id, { truncatedAt }) && (only?.has(id) ?? true);
    let latest = age === 'this run' ? this.#newestAt : this.weights === undefined ? 0 : Infinity;
    for await (const { custom_id: id, response } of linesOfFile<ResponseLine>(this.#api, batch.output_file_id)) {
      // After a return to earlier weights, their answers count again.
      if (age === 'earlier' && differ(model.listed_weights, response?.model_weights)) continue;
      ids.push(id);
      const [, question] = this.#requests.get(id) ?? [];
      if (question === undefined || this.texts.has(id) || !isUsable(id)) continue;
      const isOther = (response?.model_fingerprint ?? model.fingerprint) !== model.fingerprint;
      const answer = isOther ? CHANGED : checkedAnswer(response, question, questions);
      if (typeof answer !== 'string') {
        this.problems.set(id, answer);
        continue;
      }
      const { model_weights: weights, model_server: server, answered_at: at = 0 } = (!model.weights_identified && response) || {};
      if (this.server === undefined) this.keepServer(batch.server?.origin);
      const shown = server && { signs: lastingSigns(server), served: { ...server, run: runOf(batch) } };
      if (!this.#add(id, answer, { weights, truncatedAt, ...shown })) continue;
      if (weights !== undefined && at >= latest) {
        this.weights = weights;
        latest = at;
      }
      if (age === 'this run') this.#newestAt = latest;
    }
    for await (const line of linesOfFile<ResponseLine>(this.#api, batch.error_file_id)) {
      ids.push(line.custom_id);
      if (isUsable(line.custom_id)) this.problems.set(line.custom_id, failureOf(line));
    }
    const isWhole = ids.every((id) => this.accepts(id, { truncatedAt }) && this.problems.get(id) !== MOVED);
    if (hasEnded(batch) && batch.status !== 'failed' && isWhole) this.collected.add(batch.id);
  }

  /** Turns the answers of other weights than the newest into problems. */
  dropOtherWeights(): void {
    this.#drop((id) => differ(this.weights, this.#origins.get(id)?.weights), CHANGED);
  }

  #drop(isOther: (id: string) => boolean, problem: Problem): void {
    const others = [...this.texts.keys()].filter(isOther);
    for (const id of others) {
      this.texts.delete(id);
      this.problems.set(id, problem);
    }
    if (others.length > 0) this.collected.clear();
  }

  /**
   * Why the answers may have different weights. After a cause, it compares only later answers.
   *
   * @param current batches that count as one run, together with the others of their runs
   */
  takeDoubt(current: readonly Batch[]): Doubt | undefined {
    const compared = [...this.texts.keys()].flatMap((id) => (this.doubted.has(id) ? [] : (this.#origins.get(id) ?? [])));
    const own = new Set(current.map(runOf));
    const served = compared.flatMap((origin) => origin.served ?? []);
    let doubt = differenceIn(compared.flatMap(({ signs }) => signs ?? []));
    for (const signs of Map.groupBy(served, ({ run }) => own.has(run) || run).values()) doubt ??= restartIn(signs);
    if (doubt !== undefined) this.doubted = new Set(this.texts.keys());
    return doubt;
  }

  /** Returns false for an answer of another server. */
  #add(id: string, text: string, origin: Origin): boolean {
    const { allServers } = this.#plan;
    if (!allServers && origin.isReplaced !== true) this.server ??= origin.signs?.origin;
    if (differ(this.server, origin.signs?.origin) || (!allServers && origin.isReplaced === true && this.server === undefined)) {
      this.problems.set(id, MOVED);
      if (!this.#ofOthers.has(id)) this.#ofOthers.set(id, { ...origin, text });
      return false;
    }
    this.texts.set(id, text);
    this.#origins.set(id, origin);
    return true;
  }
}

function checkedAnswer(response: ResponseLine['response'], question: Question, questions: Questions): string | Problem {
  const answer = answerOf(response?.body ?? {}, questions);
  if (typeof answer !== 'string' || question.cells(answer) !== undefined) return answer;
  return { reason: 'the answer is not a JSON object with only the fields of the schema' };
}
