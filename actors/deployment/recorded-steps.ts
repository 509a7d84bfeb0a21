import { stepKey } from '#contract/deployments/limits.ts';
import type { Outcome, StepRequest } from '#contract/deployments/turns.ts';

import { hashOf } from './admission.ts';
import type { DeploymentParts } from './deployment-parts.ts';
import { addAnswer, type Message } from './mailboxes.ts';

const NO_RESULT: Outcome = { type: 'refusal', code: 'NO_RESULT', message: '' };

/** Looks up and stores the results of `entity.once`. A worker gets the answer after the commit, so a turn continues only with a stored result. */
export class RecordedSteps {
  readonly #parts: DeploymentParts;
  readonly #requests: (StepRequest & { readonly message: Message; readonly key: string })[] = [];

  constructor(parts: DeploymentParts) {
    this.#parts = parts;
  }

  request(message: Message, step: StepRequest): void {
    this.#requests.push({ ...step, message, key: hashOf(this.#parts.args.id, message.turnId, 'step', step.name) });
  }

  /** Call it in the round of the requests, before its commit. */
  async answer(): Promise<void> {
    const { args, changes, context } = this.#parts;
    const requests = this.#requests.splice(0);
    if (requests.length === 0) return;
    const { calls } = await args.services.store.findCalls(changes.owner, [...new Set(requests.map(({ key }) => key))], []);
    const results = new Map(calls.map(({ key, outcome }) => [key, outcome]));
    for (const { message, name, value, key } of requests) {
      if (value !== undefined && !results.has(key)) {
        const outcome = { type: 'reply', value } as const;
        results.set(key, outcome);
        changes.recordCall({ key, digest: '', outcome, at: context.clock.wall(), turn: message.turnId, summary: null });
      }
      const outcome = results.get(key) ?? NO_RESULT;
      const lookup = stepKey(name, 'lookup');
      changes.afterCommit(() => {
        // The next run of the turn gets these answers, and must not be told that the step has no result.
        if (value !== undefined) message.answers = message.answers.map((answer) => (answer[0] === lookup ? [lookup, outcome] : answer));
        addAnswer(message, value === undefined ? lookup : stepKey(name, 'store'), outcome);
      });
    }
  }
}
