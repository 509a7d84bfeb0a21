import type { Outcome } from '#contract/deployments/turns.ts';
import type { RecordedAsk } from '#store/deployments.ts';
import { storableText } from '#store/rules/storable-text.ts';

import { shownPayload } from './shown-payload.ts';

/**
 * A turn that runs again must repeat the asks of its earlier runs. Their keys follow from their payloads, so their order does not matter.
 * An ask with a new payload is delivered only when the run has repeated all earlier asks of that entity and message. Otherwise it may be
 * one of those with a changed payload, which would take effect twice.
 */

/** An ask with a new payload waits this long for concurrent code of its turn to repeat the earlier asks. */
export const REPEAT_WAIT_MS = 2_000;
const SHOWN_LENGTH = 500;

/** One run of a turn, from the first report in which it is open until its worker gives it up. */
export interface TurnRun {
  /** The stored keys of its asks so far. */
  readonly asked: Set<string>;
  /** When its last report arrived. Monotonic, ms. */
  reportedAt: number;
  /** The asks that were stored or admitted before its first one. */
  earlier?: readonly RecordedAsk[];
}

const shown = (value: string): string => storableText(shownPayload(value).slice(0, SHOWN_LENGTH)) || 'undefined';

export function summaryOfAsk(payload: string, outcome?: Outcome): string {
  if (outcome === undefined) return `${shown(payload)}, which has no reply yet`;
  if (outcome.type !== 'reply') return `${shown(payload)}, which was refused`;
  return `${shown(payload)}, which ${outcome.value.startsWith('~') ? 'has a reply' : `has the reply ${shown(outcome.value)}`}`;
}

/** An earlier ask that the run has not repeated. `digest` stands for its entity and message. */
export function unrepeatedAsk({ asked, earlier = [] }: TurnRun, digest: string): RecordedAsk | undefined {
  return earlier.find((ask) => ask.digest === digest && !asked.has(ask.key));
}

export function changedAsk(target: string, message: string, payload: string, { summary }: RecordedAsk): Outcome {
  return {
    type: 'refusal',
    code: 'ASK_CHANGED',
    message: `the retried turn asks ${target} '${message}' with ${shown(payload)}, but an earlier try sent ${summary}; the new ask was not delivered`,
    fix: 'compute what an ask depends on in `entity.once` if it differs between tries or is slow, such as times, random ids and quotes',
  };
}
