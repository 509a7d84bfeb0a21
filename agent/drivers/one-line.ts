/** The contract's bound for the reason of a failed attempt, in characters. */
export const MAX_REASON = 2000;

/** Makes a text printable on one line and cuts it to the given number of characters. */
export function oneLine(text: string, limit = MAX_REASON): string {
  const clean = text.replaceAll(/[\p{Cc}\p{Cf}\p{Zl}\p{Zp}\s]+/gu, ' ').trim();
  return clean.length > limit ? `${clean.slice(0, limit - 3)}...` : clean;
}

/** A file name as a message shows it. */
export const quoted = (name: string): string => JSON.stringify(name.slice(0, 300));
