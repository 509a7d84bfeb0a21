import type { Batch } from '../api/models.ts';
import type { GridApi } from '../grid-api.ts';
import { hasEnded } from './progress.ts';
import { answerOf, type Question, type Questions } from './questions.ts';
import { type Failure, failureOf, linesOfFile, type ResponseLine } from './responses.ts';
import type { StoredAnswers, TablePlan } from './table-plan.ts';

export type Problem = Omit<Failure, 'where'>;

/** The first row and the question of each `custom_id`. */
export type Requests = ReadonlyMap<string, readonly [row: number, question: Question]>;

/** What a server has reported about its weights. An absent field agrees with any value. */
type Weights = NonNullable<StoredAnswers['weights']>;

const CHANGED = { reason: 'the model or its settings were changed during the run' };

export const asksAgain = ({ metadata }: Batch): boolean => metadata?.['ask_again'] === 'true';
/** Whether the older answers to the batch's requests no longer count, even where it fails. */
export const supersedes = (batch: Batch): boolean => asksAgain(batch) && batch.status !== 'cancelled';

export function differ(one: Weights, other: Weights = {}): boolean {
  return (['listed', 'name'] as const).some((key) => one[key] !== undefined && other[key] !== undefined && one[key] !== other[key]);
}

/** The answers to a table's requests. The first that is added for a request stays. */
export class TableAnswers {
  /** By `custom_id`, like `problems`. */
  readonly texts = new Map<string, string>();
  readonly problems = new Map<string, Problem>();
  /** The ended batches that need not be read again. */
  readonly collected = new Set<string>();
  /** Those of the newest answer. */
  weights: Weights = {};
  /** A server has restarted or changed its `system_fingerprint` between two answers of this run. */
  hasServerChanged = false;
  readonly #api: Pick<GridApi, 'openFile'>;
  readonly #plan: TablePlan;
  readonly #requests: Requests;
  readonly #weightsOf = new Map<string, Weights>();
  /** By device. */
  readonly #instances = new Map<string, string>();

  constructor(api: Pick<GridApi, 'openFile'>, plan: TablePlan, requests: Requests) {
    this.#api = api;
    this.#plan = plan;
    this.#requests = requests;
  }

  addStored({ answers, weights = {} }: StoredAnswers, isUsable: (id: string) => boolean): void {
    const usable = [...answers].filter(([id]) => this.#requests.has(id) && !this.texts.has(id) && isUsable(id));
    for (const [id, text] of usable) this.#add(id, text, weights);
    if (usable.length > 0) this.weights = { ...weights, ...this.weights };
  }

  /**
   * Adds the answers and failures of an ended batch, and returns all its ids.
   *
   * @param age an earlier batch is older than all answers so far, and one of this run is newer
   */
  async collect(batch: Batch, age: 'earlier' | 'this run', isUsable: (id: string) => boolean): Promise<string[]> {
    const { model, questions } = this.#plan;
    const ids: string[] = [];
    const newer = age === 'earlier' ? this.weights : {};
    let latest = 0;
    for await (const { custom_id: id, response } of linesOfFile<ResponseLine>(this.#api, batch.output_file_id)) {
      ids.push(id);
      const [, question] = this.#requests.get(id) ?? [];
      if (question === undefined || this.texts.has(id) || !isUsable(id)) continue;
      const isOther = (response?.model_fingerprint ?? model.fingerprint) !== model.fingerprint;
      const answer = isOther ? CHANGED : checkedAnswer(response, question, questions);
      if (typeof answer !== 'string') {
        this.problems.set(id, answer);
        continue;
      }
      const { model_weights: listed, model_name: name, model_server: server } = (!model.weights_identified && response) || {};
      const weights = { ...(listed && { listed }), ...(name && { name }) };
      this.#add(id, answer, weights);
      // The lines of a batch do not end in their order.
      const at = response?.answered_at ?? 0;
      this.weights = at >= latest ? { ...this.weights, ...weights, ...newer } : { ...weights, ...this.weights };
      latest = Math.max(latest, at);
      if (age === 'earlier' || server === undefined) continue;
      this.hasServerChanged ||= (this.#instances.get(server.device) ?? server.instance) !== server.instance;
      this.#instances.set(server.device, server.instance);
    }
    for await (const line of linesOfFile<ResponseLine>(this.#api, batch.error_file_id)) {
      ids.push(line.custom_id);
      if (isUsable(line.custom_id)) this.problems.set(line.custom_id, failureOf(line));
    }
    // The next run must read the failures of a superseding batch again, or it would take older answers.
    const covered = supersedes(batch) ? this.texts : this.#requests;
    if (hasEnded(batch) && ids.every((id) => covered.has(id))) this.collected.add(batch.id);
    return ids;
  }

  /** Turns the answers of other weights than the newest into problems. Returns whether there were any. */
  dropOtherWeights(): boolean {
    const others = [...this.texts.keys()].filter((id) => differ(this.weights, this.#weightsOf.get(id)));
    for (const id of others) {
      this.texts.delete(id);
      this.problems.set(id, CHANGED);
    }
    if (others.length > 0) this.collected.clear();
    return others.length > 0;
  }

  #add(id: string, text: string, weights: Weights): void {
    this.texts.set(id, text);
    this.#weightsOf.set(id, weights);
  }
}

function checkedAnswer(response: ResponseLine['response'], question: Question, questions: Questions): string | Problem {
  const answer = answerOf(response?.body ?? {}, questions);
  if (typeof answer !== 'string' || question.cells(answer) !== undefined) return answer;
  return { reason: 'the answer is not a JSON object with only the fields of the schema' };
}
