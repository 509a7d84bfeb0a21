/** Invisible characters that change how emoji and some scripts are drawn: a presentation selector, and a joiner outside European scripts. */
const NEEDED =
  /(?<=\p{Extended_Pictographic})[\ufe0e\ufe0f]|\ufe0f\u20e3|(?<=[\p{L}\p{M}\p{So}\p{Sk}])(?<![\p{ASCII}\p{sc=Latn}\p{sc=Grek}\p{sc=Cyrl}])[\u200c\u200d]/u;
const INVISIBLE = new RegExp(String.raw`(?!${NEEDED.source})[\p{Default_Ignorable_Code_Point}\p{Zl}\p{Zp}\ufff9-\ufffb]`, 'gu');

/** The character as JSON escapes it. */
export function escaped(character: string): string {
  return character.replaceAll(/[^]/g, (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`);
}

/** Writes invisible and bidirectional characters as escapes, so that a name can neither reorder its line nor pass for another. JSON keeps its value. */
export function inert(text: string): string {
  return text.replaceAll(INVISIBLE, escaped);
}
