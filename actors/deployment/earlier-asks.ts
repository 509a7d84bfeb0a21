import { FORCE } from '#contract/deployments/limits.ts';
import type { Outcome } from '#contract/deployments/turns.ts';
import type { EntityName, RecordedAsk } from '#store/deployments.ts';
import { storableText } from '#store/rules/storable-text.ts';

import { shownPayload } from './shown-payload.ts';

/**
 * A turn that runs again must repeat the asks and steps of its earlier runs, because they have taken effect. Otherwise it cannot commit.
 * The key of an ask follows from its entity and payload, so their order does not matter. A read has no effect, and may be left out.
 *
 * A new ask may be an earlier one with a changed id or payload, which would take effect twice. So the coordinator holds it until the run has
 * repeated all earlier asks of that kind and message. Only the worker knows when that cannot happen any more, and then withdraws the ask.
 */

const SHOWN_LENGTH = 500;
const POSITION_LENGTH = 10;
/** Ends the digest of a read. */
export const READ_MARK = '?';
/** Begins the digest of a step. */
export const STEP_MARK = ' ';

/** One run of a turn, from the first report in which it is open until its worker gives it up. */
export interface TurnRun {
  /** The stored keys of its asks and steps so far. */
  readonly asked: Set<string>;
  /** Its asks that are not admitted yet, by the worker's keys, as in `Step.held`. */
  readonly held: Map<string, Outcome | null>;
  /** The worker does not know all of them. */
  hasNewHeld: boolean;
  /** Its handler has got `ASK_CHANGED`, and so knows that it differs from an earlier run. */
  hasWithdrawn?: true;
  /** The asks and steps that were stored or admitted before its first one. */
  earlier?: readonly RecordedAsk[];
}

interface Ask {
  readonly to: EntityName;
  readonly message: string;
  readonly payload: string;
}

/** A piece of a turn's history is stored like a read, which a retry need not repeat. Its summary begins with its position. */
export const pieceOfHistory = (at: number, events: string): Pick<RecordedAsk, 'digest' | 'summary'> => ({
  digest: READ_MARK,
  summary: `${String(at).padStart(POSITION_LENGTH, '0')}${events}`,
});

export function historyIn(records: readonly RecordedAsk[]): string {
  const pieces = records.flatMap(({ digest, summary }) => (digest === READ_MARK ? summary : [])).toSorted();
  return pieces.map((piece) => piece.slice(POSITION_LENGTH)).join('');
}

const shown = (value: string): string => storableText(shownPayload(value).slice(0, SHOWN_LENGTH)) || 'undefined';

export function summaryOfAsk({ to, message, payload }: Ask, outcome?: Outcome): string {
  const sent = `${to.kind}/${to.id} '${message}' with ${shown(payload)}`;
  if (outcome === undefined) return `${sent}, which has no reply yet`;
  if (outcome.type !== 'reply') return `${sent}, which was refused`;
  return `${sent}, which ${outcome.value.startsWith('~') ? 'has a reply' : `has the reply ${shown(outcome.value)}`}`;
}

/** An earlier ask that the run has not repeated. `digest` stands for its kind and message. */
export function unrepeatedAsk({ asked, earlier = [] }: TurnRun, digest: string): RecordedAsk | undefined {
  return earlier.find((ask) => ask.digest.startsWith(digest) && !asked.has(ask.key));
}

/** An unrepeated step with the same function that ran on another state. The new step may be that one, under a name that follows from the state. */
export function renamedStep({ asked, earlier = [] }: TurnRun, origin: string): RecordedAsk | undefined {
  const source = `${STEP_MARK}${origin.split(' ', 1).join('')}`;
  return earlier.find(({ key, digest }) => digest.startsWith(source) && digest !== `${STEP_MARK}${origin}` && !asked.has(key));
}

export function changedAsk({ to, message, payload }: Ask, { summary }: RecordedAsk): Outcome {
  return {
    type: 'refusal',
    code: 'ASK_CHANGED',
    message: `the retried turn asks ${to.kind}/${to.id} '${message}' with ${shown(payload)}, but an earlier try asked ${summary}; the new ask was not delivered`,
    fix: `compute what differs between tries in \`entity.once\`, such as times, random ids and the order of keys, or ${FORCE}`,
  };
}

/** Why a run cannot commit that has not repeated this ask or step. */
export function skippedReason({ digest, summary }: RecordedAsk): string {
  const fix = 'make each decision in `entity.once`';
  return `the retried turn has left out ${digest === '' || digest.startsWith(STEP_MARK) ? 'the step' : 'the ask of'} ${summary}, although it took effect in an earlier try: ${fix}, or ${FORCE}`;
}
