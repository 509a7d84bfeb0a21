/** Levels of arrays and objects in a request or a user's file. Code that handles such a value may recurse this deep. */
export const MAX_JSON_DEPTH = 200;

export function isTooDeep(value: unknown, levels = MAX_JSON_DEPTH): boolean {
  if (typeof value !== 'object' || value === null || ArrayBuffer.isView(value)) return false;
  if (levels === 0) return true;
  return (Array.isArray(value) ? value : Object.values(value)).some((member) => isTooDeep(member, levels - 1));
}
