import { storedKey } from '#contract/deployments/limits.ts';
import type { Outcome, StepRequest } from '#contract/deployments/turns.ts';

import { askKeyOf, type CallAdmission } from './admission.ts';
import type { DeploymentParts } from './deployment-parts.ts';
import { pieceOfHistory, renamedStep, STEP_MARK } from './earlier-asks.ts';
import { addAnswer, type Message } from './mailboxes.ts';

/** @param renamed the result of `renamedStep` */
const noResult = (renamed = ''): Outcome => ({ type: 'refusal', code: 'NO_RESULT', message: renamed });

/**
 * Looks up and stores the results of `entity.once`, the failures that a turn has handled, and the history of its waits. A worker gets the
 * answer after the commit, so a turn continues only with a stored result.
 */
export class RecordedSteps {
  readonly #parts: DeploymentParts;
  readonly #admission: CallAdmission;
  readonly #requests: (StepRequest & { readonly message: Message; readonly rowKey: string })[] = [];
  readonly #histories: { readonly message: Message; readonly events: string }[] = [];

  constructor(parts: DeploymentParts, admission: CallAdmission) {
    this.#parts = parts;
    this.#admission = admission;
  }

  request(message: Message, step: StepRequest): void {
    const rowKey = askKeyOf(this.#parts.args.id, message, step.key);
    message.run?.asked.add(rowKey);
    this.#requests.push({ ...step, message, rowKey });
  }

  addHistory(message: Message, events: string | undefined): void {
    if (events !== undefined) this.#histories.push({ message, events });
  }

  /** Deletes a stored failure or read. */
  forget(message: Message, key: string): void {
    this.#parts.changes.forgetCall(askKeyOf(this.#parts.args.id, message, key));
  }

  /** Call it in the round of the requests, before its commit. */
  async answer(): Promise<void> {
    const { args, changes, context } = this.#parts;
    const requests = this.#requests.splice(0);
    const histories = this.#histories.splice(0);
    await this.#admission.loadEarlier([...requests, ...histories].map(({ message }) => message));
    for (const { message, events } of histories) this.#storeHistory(message, events);
    if (requests.length === 0) return;
    const { calls } = await args.services.store.findCalls(changes.owner, [...new Set(requests.map(({ rowKey }) => rowKey))], []);
    const results = new Map(calls.map(({ key, outcome }) => [key, outcome]));
    for (const { message, key, step, outcome: given, ofStart, origin, rowKey } of requests) {
      if (given !== undefined && !results.has(rowKey)) {
        results.set(rowKey, given);
        // A new version may replace a step whose result could not be stored.
        const summary = given.type === 'reply' && !ofStart ? `'${step}'` : null;
        changes.recordCall({
          key: rowKey,
          digest: `${STEP_MARK}${origin ?? ''}`,
          outcome: given,
          at: context.clock.wall(),
          turn: message.turnId,
          summary,
        });
      }
      const outcome = results.get(rowKey) ?? noResult(message.run && origin ? renamedStep(message.run, origin)?.summary : undefined);
      if (outcome.type === 'reply') message.recorded = 'steps';
      changes.afterCommit(() => {
        // The next run of the turn gets these answers, and must not be told that the step has no result.
        if (given !== undefined) message.answers = message.answers.map((answer) => (answer[0] === key ? [key, outcome] : answer));
        addAnswer(message, given === undefined || step === undefined ? key : storedKey(key), outcome);
      });
    }
  }

  #storeHistory(message: Message, events: string): void {
    const { args, changes, context } = this.#parts;
    const { history, turnId: turn } = message;
    if (history === undefined) return;
    const key = askKeyOf(args.id, message, `\nhistory\n${history.length}`);
    changes.recordCall({ key, ...pieceOfHistory(history.length, events), outcome: noResult(), at: context.clock.wall(), turn });
    message.history = history + events;
  }
}
