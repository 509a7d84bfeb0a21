/** The place of a part in a value, such as `state.items[2]["unit price"]`. This file also runs in the workers, so it imports nothing. */
export function pathOf(root: string, keys: readonly PropertyKey[]): string {
  const segmentOf = (key: string): string => {
    if (/^\d+$/.test(key)) return `[${key}]`;
    return /^[A-Za-z_$][\w$]*$/.test(key) ? `.${key}` : `[${JSON.stringify(key)}]`;
  };
  return root + keys.map((key) => segmentOf(String(key))).join('');
}
