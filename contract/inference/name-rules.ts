const LATEST = ':latest';

/** In Ollama's API a name without a tag has the tag `latest`. */
export function withTag(name: string): string {
  return name.includes(':') ? name : `${name}${LATEST}`;
}

/** The same name with or without the tag `latest`; the name itself if it has another tag. */
export function otherSpelling(name: string): string {
  return name.endsWith(LATEST) ? name.slice(0, -LATEST.length) : withTag(name);
}

/** Whether requests for one name also find a model that has the other. */
export const areNamesakes = (one: string, other: string): boolean => withTag(one) === withTag(other);

/** In a URL, these are a route of their own or a relative path. */
export const isReservedName = (name: string): boolean => /^pulls$|(?:^|\/)\.\.?(?:\/|$)/.test(name);
