const WORDS: Readonly<Record<string, string>> = {
  pending: 'waiting',
  leased: 'running',
  voting: 'awaiting quorum',
  provisional: 'done',
  sealed: 'done',
  voted: 'done',
  suspect: 'not responding',
  expired: 'lease expired',
  refused: 'vote refused',
};

/** The word that people read for the state of a shard or of an attempt. The API has the stored states. */
export function stateWord(state: string): string {
  return WORDS[state] ?? state;
}
