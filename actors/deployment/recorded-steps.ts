import { storedKey } from '#contract/deployments/limits.ts';
import type { Outcome, StepRequest } from '#contract/deployments/turns.ts';
import { rootTurnOf } from '#store/deployments.ts';

import { askKeyOf } from './admission.ts';
import type { DeploymentParts } from './deployment-parts.ts';
import { addAnswer, type Message, ranked } from './mailboxes.ts';

const NO_RESULT: Outcome = { type: 'refusal', code: 'NO_RESULT', message: '' };

/** A stored failure has a turn id of its own, so that it can be deleted alone. */
const failureTurnOf = ({ turnId }: Message, rowKey: string): string => `${rootTurnOf(turnId)}/${rowKey}!`;

/** Looks up and stores the results of `entity.once`, and the failures that a turn has handled. A worker gets the answer after the commit, so a turn continues only with a stored result. */
export class RecordedSteps {
  readonly #parts: DeploymentParts;
  readonly #requests: (StepRequest & { readonly message: Message; readonly rowKey: string })[] = [];

  constructor(parts: DeploymentParts) {
    this.#parts = parts;
  }

  request(message: Message, step: StepRequest): void {
    const rowKey = askKeyOf(this.#parts.args.id, message, step.key);
    message.run?.asked.add(rowKey);
    this.#requests.push({ ...step, message, rowKey });
  }

  /** Deletes a stored failure. */
  forget(message: Message, key: string): void {
    this.#parts.changes.endTurn(failureTurnOf(message, askKeyOf(this.#parts.args.id, message, key)));
  }

  /** Call it in the round of the requests, before its commit. */
  async answer(): Promise<void> {
    const { args, changes, context } = this.#parts;
    const requests = this.#requests.splice(0);
    if (requests.length === 0) return;
    const { calls } = await args.services.store.findCalls(changes.owner, [...new Set(requests.map(({ rowKey }) => rowKey))], []);
    const results = new Map(calls.map(({ key, outcome }) => [key, outcome]));
    for (const { message, key, step, outcome: given, ofStart, rowKey } of requests) {
      if (given !== undefined && !results.has(rowKey)) {
        const outcome = step === undefined || ofStart ? given : ranked(message, given);
        results.set(rowKey, outcome);
        const turn = step === undefined ? failureTurnOf(message, rowKey) : message.turnId;
        // A new version may replace a step whose result could not be stored.
        const summary = given.type === 'reply' && !ofStart ? `'${step}'` : null;
        changes.recordCall({ key: rowKey, digest: '', outcome, at: context.clock.wall(), turn, summary });
      }
      const outcome = results.get(rowKey) ?? NO_RESULT;
      if (outcome.type === 'reply') message.hasSteps = true;
      changes.afterCommit(() => {
        // The next run of the turn gets these answers, and must not be told that the step has no result.
        if (given !== undefined) message.answers = message.answers.map((answer) => (answer[0] === key ? [key, outcome] : answer));
        if (step !== undefined) addAnswer(message, given === undefined ? key : storedKey(key), outcome);
      });
    }
  }
}
