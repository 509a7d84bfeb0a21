/** What `GET /api/jobs/ID/output-files` returns. */

/** A page ends with the shard that brings it to this number of files. */
export const OUTPUT_PAGE_FILES = 5_000;

/** A file of a result, or a standard output that is not empty. */
export interface OutputFile {
  /** Null for a standard output. */
  readonly path: string | null;
  readonly size: number;
  readonly sha256: string;
  /** Where its bytes start in the shard's output or attachment, for a request with `Range`. */
  readonly offset: number;
  /** Present if it is in the shard's attachment. */
  readonly part?: 'attachment';
  /** As `ShardAttachment.unverified`. */
  readonly unverified?: true;
}

export interface ShardFiles {
  readonly shard: number;
  /** A short name for the shard's input. It may be empty. */
  readonly input: string;
  readonly files: readonly OutputFile[];
  /** Why the files could not be listed. */
  readonly problem?: string;
}

export interface OutputFilesPage {
  /** In shard order, and only those with a result. */
  readonly shards: readonly ShardFiles[];
  /** The `from` of the next request, or null after the last shard. */
  readonly next: number | null;
}
