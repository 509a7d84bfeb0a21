/** The flags of `corpgrid db export` and `corpgrid db import`. */
export interface DbOptions {
  readonly data: string;
  readonly listObjects?: boolean;
  readonly json?: boolean;
}
