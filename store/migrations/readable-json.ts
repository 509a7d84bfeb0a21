/**
 * A `json` column as `jsonb`. PostgreSQL stores U+0000 and unpaired surrogates in `json`, but its operators then fail, and so would the
 * upgrade. Released migrations use this function, so its behaviour must not change.
 */
export function readableJson(column: string): string {
  return String.raw`regexp_replace(${column}::text, '\\u(0000|d[89a-f]..)', '\\ufffd', 'g')::jsonb`;
}
