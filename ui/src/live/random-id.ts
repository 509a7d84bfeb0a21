/** A UUID. `crypto.randomUUID` does not exist on plain HTTP. */
export function randomId(): string {
  return idFrom(crypto.getRandomValues(new Uint8Array(36)));
}

/** The UUID that the first 36 of these random numbers give. */
export function idFrom(digits: ArrayLike<number>): string {
  return 'xxxxxxxx-xxxx-4xxx-yxxx-xxxxxxxxxxxx'.replaceAll(/[xy]/g, (place, at: number) =>
    (place === 'x' ? (digits[at] ?? 0) % 16 : 8 + ((digits[at] ?? 0) % 4)).toString(16),
  );
}
