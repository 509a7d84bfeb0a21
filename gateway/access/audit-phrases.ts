import type { ActKind } from '#contract/api/audit-acts.ts';

import { ACTIONS } from './actions.ts';

/** The parts of an action's `audit` declaration, whose text has the form `delete/deleted the job {job} at the end of …`. */
export interface Phrase {
  readonly kind: ActKind;
  /** The request only prepares or completes another action, and is hidden by default. */
  readonly isStep: boolean;
  readonly infinitive: string;
  readonly past: string;
  /** The words before and after the placeholder. `names` is the placeholder, which says what kind of name replaces it. */
  readonly object: string;
  readonly rest: string;
  readonly names: 'job' | 'device' | 'key' | 'created' | 'hash' | 'target' | undefined;
}

const PARSED = new Map(
  [...ACTIONS].flatMap(([action, { audit }]) => {
    if (!audit) return [];
    const [kind, text, step] = audit;
    const [, infinitive = '', past = '', object = '', names, rest = ''] = /^(\w+)\/(\w+) (.*?)(?: \{(\w+)\} ?(.*))?$/.exec(text) ?? [];
    return [[action, { kind, isStep: step !== undefined, infinitive, past, object, rest, names } as Phrase] as const];
  }),
);

/** Undefined for an action that this release does not know. */
export function phraseOf(action: string): Phrase | undefined {
  return PARSED.get(action);
}
