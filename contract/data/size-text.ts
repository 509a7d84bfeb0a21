import prettyBytes from 'pretty-bytes';

/** A size for people, such as `512 B` or `1.5 GiB`. An unknown or unlimited size is a dash. */
export function sizeText(bytes: number): string {
  return Number.isFinite(bytes) ? prettyBytes(Math.round(bytes), { binary: true }) : '–';
}
