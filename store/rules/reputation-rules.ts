import type { ReputationRow } from '../rows.ts';
import type { ReputationUpdate } from '../changes.ts';

/**
 * How each update changes a device's reputation for one program. Both stores run this code, PostgreSQL with the rows locked.
 *
 * A device starts with a = 0.8 and b = 0.2, which assumes that a fifth of all machines are bad. A vote that peers confirm adds 0.8 to a,
 * because the peers may be bad too; one that a trusted device confirms adds 1. A strike resets a and raises b by the number of strikes so
 * far, so the device then needs more confirmations than before. Three strikes, with more than one result in twenty wrong, quarantine the
 * device: it gets no more work, and its votes on open shards no longer count. (With two strikes, honest devices that colluders had outvoted
 * were quarantined twice as often.)
 *
 * Source: beta reputation (Jøsang, Ismail 2002) with the credibility of Sarmenta's sabotage tolerance (2002) as its prior. The figures come
 * from the simulation that `npm run bench -- trust` repeats on the real actors.
 */

/** The share of devices that is assumed to be bad. */
const ASSUMED_BAD = 0.2;
export const PRIOR_A = 1 - ASSUMED_BAD;
export const PRIOR_B = ASSUMED_BAD;
/** The weight of an agreement with peers. Agreement with a trusted device has weight 1. */
const AGREEMENT = 1 - ASSUMED_BAD;
const QUARANTINE_STRIKES = 3;
const QUARANTINE_SHARE = 0.05;

/** A reputation while updates are applied to it. */
export type ReputationUnderChange = { -readonly [Key in keyof ReputationRow]: ReputationRow[Key] };

export function newReputation(device: string, app: string, at: number): ReputationUnderChange {
  return { device, app, a: PRIOR_A, b: PRIOR_B, results: 0, strikes: 0, quarantine: null, updatedAt: at };
}

/** Applies one update in place. */
export function applyUpdate(reputation: ReputationUnderChange, update: ReputationUpdate, at: number): void {
  reputation.updatedAt = at;
  switch (update.kind) {
    case 'voted':
      reputation.results += 1;
      return;
    case 'agreed':
      reputation.a += AGREEMENT;
      return;
    case 'audited':
      reputation.a += 1;
      return;
    case 'strike':
      return strike(reputation, update.why);
    case 'quarantine':
      reputation.quarantine ??= update.why;
      return;
  }
}

function strike(reputation: ReputationUnderChange, why: string): void {
  reputation.strikes += 1;
  reputation.a = PRIOR_A;
  reputation.b = PRIOR_B + reputation.strikes;
  if (reputation.strikes >= QUARANTINE_STRIKES && reputation.strikes > reputation.results * QUARANTINE_SHARE) {
    reputation.quarantine ??= `${reputation.strikes} of ${reputation.results} results were wrong; the last: ${why}`;
  }
}
