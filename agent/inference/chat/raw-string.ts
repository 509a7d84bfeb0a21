import { overlap } from '#contract/inference/reasoning-text.ts';

/**
 * Finds the end of a raw string: a tool argument that a model writes without escapes, up to the closing mark `close`.
 *
 * @param ends the texts that end the string. Each is `close` with the characters that must surround it.
 * @returns the position of the closing mark. If the end has not arrived, the number of characters that are safe to emit.
 */
export function findEnd(text: string, close: string, ends: readonly string[]): { readonly at: number; readonly isEnd: boolean } {
  const [first] = ends
    .filter((end) => text.includes(end))
    .map((end) => ({ end, from: text.indexOf(end) }))
    .toSorted((a, b) => a.from - b.from);
  if (first === undefined) return { at: text.length - Math.max(...ends.map((end) => overlap(text, end))), isEnd: false };
  const { end, from } = first;
  const at = from + end.indexOf(close);
  if (!end.endsWith('<')) return { at, isEnd: true };
  // If the tag that follows is the closing mark again, the first one is the last part of the string.
  const next = from + end.length - 1;
  if (!text.startsWith(close, next)) return close.startsWith(text.slice(next)) ? { at: from, isEnd: false } : { at, isEnd: true };
  const skipped = at + close.length;
  const rest = findEnd(text.slice(skipped), close, ends);
  return { at: skipped + rest.at, isEnd: rest.isEnd };
}
