import { isRecord } from '#contract/json-value.ts';

/** The fields in which the APIs put text for the model. Others hold ids, states and encoded data. */
const TEXT_FIELDS = ['title', 'text', 'message', 'summary', 'content', 'input', 'output', 'stdout', 'stderr'];
/** The most characters in one message. */
const MAX_TEXT = 1_000_000;

/** The texts in an item or a block of a type that the grid does not know, at any depth. */
export function textsIn(item: unknown): string[] {
  const texts: string[] = [];
  const pending = [item];
  while (pending.length > 0) {
    const value = pending.pop();
    if (typeof value === 'string' && value !== '') texts.push(value.toWellFormed());
    const members: unknown[] = Array.isArray(value) ? value : isRecord(value) ? TEXT_FIELDS.map((name) => value[name]) : [];
    for (const member of members.toReversed()) pending.push(member);
  }
  return texts;
}

/** Cuts a text between characters into pieces that each fit a message. An empty text has none. */
export function piecesOf(text: string): string[] {
  const pieces: string[] = [];
  for (let from = 0; from < text.length;) {
    const splitsPair = (text.codePointAt(from + MAX_TEXT - 1) ?? 0) > 0xff_ff;
    const to = from + MAX_TEXT - Number(splitsPair);
    pieces.push(text.slice(from, to));
    from = to;
  }
  return pieces;
}
