/** The words for an HTTP 413 that neither a coordinator nor S3 has sent: both answer a request that is too large with their own error. */

export const BODY_LIMIT_FIX = 'ask an admin to raise the proxy’s limit for request bodies; for nginx, set `client_max_body_size 0`';

export function bodyLimitText(server: string): string {
  return `a proxy in front of ${server} limits the size of request bodies (HTTP 413)`;
}
