import { createHash } from 'node:crypto';

import { FORCE } from '#contract/deployments/limits.ts';
import type { Outcome, StepRequest } from '#contract/deployments/turns.ts';

import { computeStep } from './entity-context.ts';
import { classesOf, withClasses } from './error-classes.ts';
import { hashOf } from './exact-values.ts';
import { crashOf, outcomeOfStep, thrownOf } from './failures.ts';
import type { Attempt, HandledOutcomes } from './handled-outcomes.ts';
import { decodeValue } from './message-values.ts';
import type { OrderedRequest } from './result-order.ts';
import { sourceOf, type StepInputs } from './step-inputs.ts';

/**
 * Runs or replays the recorded steps of one turn, and crashes it where a recorded result would be wrong. Other differences of a step's inputs
 * are normal, such as a new access token.
 */

const MAX_CHANGED = 10;
const MAX_PATH_LENGTH = 200;

type Reply = Extract<Outcome, { readonly type: 'reply' }>;

/** What the steps need of their turn. */
export interface StepHost {
  readonly committed: Uint8Array | null;
  readonly isForced: boolean;
  readonly outcomes: HandledOutcomes;
  begin(step: string): { readonly request: StepRequest; readonly ordered: OrderedRequest; readonly attempt: Attempt };
  /** Resolves to a refusal if there is no record. */
  lookUp(request: StepRequest): Promise<Outcome>;
  store(request: StepRequest, outcome: Outcome, ordered: OrderedRequest): Promise<Outcome>;
  hasCrashed(): boolean;
  hasUsedId(): boolean;
  /** @throws if the try is tentative, and so must not differ from the earlier ones */
  noteDifference(name: string): void;
  abort(message: string): Error;
}

/** The inputs that a step has changed, with their digests before that. */
function changedInputs(before: StepInputs, after: StepInputs): Pick<Reply, 'changed'> {
  const changed = [...before.values].flatMap(([path, digest]): [string, string][] => {
    const isChanged = digest !== undefined && (after.values.get(path) ?? digest) !== digest;
    return isChanged && path.length <= MAX_PATH_LENGTH ? [[path, digest]] : [];
  });
  return changed.length === 0 ? {} : { changed: changed.slice(0, MAX_CHANGED) };
}

const stale = (step: string): string => `the step '${step}' may depend on a state that other turns have changed since: discard the message`;

export class TurnSteps {
  readonly #turn: StepHost;
  /** The digest of the committed state. */
  readonly #state: string;
  /** The steps that have other inputs now, by their recorded ones. */
  readonly #displaced = new Map<string | undefined, string>();

  constructor(turn: StepHost) {
    this.#turn = turn;
    this.#state = createHash('sha256')
      .update(turn.committed ?? '')
      .digest('base64url');
  }

  /** @param readInputs reads the current inputs of `compute` */
  async run(step: string, compute: () => unknown, readInputs: () => StepInputs): Promise<unknown> {
    const turn = this.#turn;
    const source = hashOf(sourceOf(compute));
    const { ordered, attempt, ...begun } = turn.begin(step);
    const request = { ...begun.request, origin: `${source} ${this.#state}` };
    const known = await turn.lookUp(request);
    const failed = (error: unknown): unknown => {
      attempt.ended = 'failed';
      const stored = { ...crashOf(error), stack: '', ...thrownOf(error), classes: classesOf(error) };
      turn.outcomes.failed(attempt, request.key, error, stored, known.type === 'crash');
      return error;
    };
    let outcome = known;
    try {
      if (turn.hasCrashed()) throw new Error('the turn has crashed');
      const inputs = readInputs();
      const defect = turn.isForced ? undefined : this.#defectOf(step, known, inputs, ordered);
      if (defect !== undefined) throw turn.abort(`${defect}, or ${FORCE}`);
      if (known.type !== 'refusal') await ordered.inOrder();
      else outcome = await turn.store(request, await this.#compute(step, compute, inputs, readInputs, ordered), ordered);
    } catch (error) {
      await ordered.inOrder();
      throw known.type === 'refusal' ? failed(error) : error;
    }
    if (outcome.type === 'reply') return decodeValue(outcome.value);
    if (outcome.type !== 'crash') throw Object.assign(new TypeError(outcome.message), { path: outcome.path });
    throw failed(withClasses(decodeValue(outcome.thrown ?? '') ?? new Error(outcome.message), outcome.classes));
  }

  async #compute(
    step: string,
    compute: () => unknown,
    inputs: StepInputs,
    readInputs: () => StepInputs,
    ordered: OrderedRequest,
  ): Promise<Outcome> {
    const hasOverlapped = ordered.computes();
    const result = await computeStep(step, compute).catch((error: unknown) => {
      ordered.failed(this.#turn.hasUsedId() ? `${this.#state}:${inputs.digest ?? ''}` : undefined);
      throw error;
    });
    const outcome = outcomeOfStep(step, result);
    if (outcome.type !== 'reply') return outcome;
    // Another branch may have changed the inputs.
    const changed = inputs.values.size > 0 && !hasOverlapped() && changedInputs(inputs, readInputs());
    return { ...outcome, state: this.#state, ...(inputs.digest && { inputs: inputs.digest }), ...changed };
  }

  /** Why the step must neither run nor be replayed. */
  #defectOf(step: string, known: Outcome, inputs: StepInputs, ordered: OrderedRequest): string | undefined {
    if (known.type === 'reply') return this.#defectOfRecord(step, known, inputs);
    if (known.type !== 'refusal') return undefined;
    if (known.message !== '' && !ordered.hasFailedBefore()) return `${known.message} was not repeated, and ${stale(step)}`;
    const [state = this.#state, digest] = ordered.keyedBefore()?.split(':') ?? [];
    if (state === this.#state || digest === inputs.digest) return this.#shiftOf(step, inputs);
    return `a service may have accepted an earlier request under this \`turnId\`, and ${stale(step)}`;
  }

  #defectOfRecord(step: string, recorded: Reply, inputs: StepInputs): string | undefined {
    const isSame = inputs.digest !== undefined && inputs.digest === recorded.inputs;
    if (!isSame) this.#turn.noteDifference(`the step '${step}'`);
    if (!isSame && recorded.state !== this.#state) return stale(step);
    const [lost] = recorded.changed?.find(([path, before]) => inputs.values.get(path) === before) ?? [];
    if (lost !== undefined)
      return `the step '${step}' has changed \`${lost}\`, which a retry would lose because it skips the step: return the value from the step instead`;
    if (isSame) return undefined;
    const shift = this.#shiftOf(step, inputs);
    this.#displaced.set(recorded.inputs, step);
    return shift;
  }

  #shiftOf(step: string, { digest }: StepInputs): string | undefined {
    const other = digest && this.#displaced.get(digest);
    return (
      other && `the step '${step}' has the inputs that '${other}' had in an earlier try: name each step after its item, not its position`
    );
  }
}
