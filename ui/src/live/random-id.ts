/** A UUID. `crypto.randomUUID` does not exist on plain HTTP. */
export function randomId(): string {
  const digits = crypto.getRandomValues(new Uint8Array(36));
  return 'xxxxxxxx-xxxx-4xxx-yxxx-xxxxxxxxxxxx'.replaceAll(/[xy]/g, (place, at: number) =>
    (place === 'x' ? (digits[at] ?? 0) % 16 : 8 + ((digits[at] ?? 0) % 4)).toString(16),
  );
}
