import type { Decided, ShardRow } from '#store/rows.ts';

/** A belief is rounded to nine digits, so that it survives the database unchanged. */
const BELIEF_SCALE = 1e9;

/** The stored form of a decision. The belief is rounded down, so that a receipt never overstates it. */
export function toStoredDecision({ by, belief }: Decided): Decided {
  return { by, belief: belief === null ? null : Math.floor(belief * BELIEF_SCALE) / BELIEF_SCALE };
}

export function withDecided({ decided: _before, ...row }: ShardRow, decided: Decided | null): ShardRow {
  return decided === null ? row : { ...row, decided };
}
