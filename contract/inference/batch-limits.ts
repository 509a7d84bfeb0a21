/** An upload to `/v1/files` in bytes, after OpenAI's limit of 200 MB for batch inputs. */
export const FILE_LIMIT = 200 * 1024 * 1024;
export const MAX_BATCH_LINES = 50_000;
/** In characters; the same number as the byte limit of a single HTTP request. */
export const MAX_BATCH_LINE_BYTES = 8 * 1024 * 1024;
/** The requests whose revisions one call reads or renews. */
export const MAX_REVISED_REQUESTS = 10_000;
