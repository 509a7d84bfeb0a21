import { searchText } from '#contract/search-text.ts';

/** Why a list is empty, after its subject: `No job` … `that matches “x” is done right now`. `state` is null where any would do. */
export function noMatchText(find: string, state: string | null): string {
  if (state === null) return `matches “${find}”`;
  return `${find === '' ? '' : `that matches “${find}” `}is ${state.toLowerCase()} right now`;
}

/** Whether every word of the search occurs in one of the fields, in any case and with any accents. An empty search matches everything. */
export function matchesSearch(find: string, fields: readonly (string | null | undefined)[]): boolean {
  const text = searchText(fields.join('\n'));
  return searchText(find)
    .split(/\s+/)
    .every((word) => text.includes(word));
}
