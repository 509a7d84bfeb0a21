/** A text as searches compare it: in lower case, and without the accents of Latin, Greek and Cyrillic letters. */
export function searchText(text: string): string {
  return text
    .normalize('NFD')
    .replaceAll(/[\u0300-\u036f]/g, '')
    .toLowerCase();
}
