/** The flags of the commands of `corpgrid db`. */
export interface DbOptions {
  readonly data: string;
  readonly listObjects?: boolean;
  readonly json?: boolean;
}
