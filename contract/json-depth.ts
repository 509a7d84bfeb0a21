/** Levels of arrays and objects in a request or a user's file. Code that handles such a value may recurse this deep. */
export const MAX_JSON_DEPTH = 200;

export function isTooDeep(value: unknown, levels = MAX_JSON_DEPTH): boolean {
  if (typeof value !== 'object' || value === null || ArrayBuffer.isView(value)) return false;
  if (levels === 0) return true;
  return (Array.isArray(value) ? value : Object.values(value)).some((member) => isTooDeep(member, levels - 1));
}

/**
 * Checks the depth of JSON text. Listing the members of a very wide object takes twice as long as parsing it, and this takes almost no
 * time.
 */
export function isTextTooDeep(text: string): boolean {
  let depth = 0;
  let isInString = false;
  for (let at = 0; at < text.length && depth <= MAX_JSON_DEPTH; at++) {
    const character = text[at];
    if (character === '\\') at += 1;
    else if (character === '"') isInString = !isInString;
    else if (isInString) continue;
    else if (character === '{' || character === '[') depth += 1;
    else if (character === '}' || character === ']') depth -= 1;
  }
  return depth > MAX_JSON_DEPTH;
}
