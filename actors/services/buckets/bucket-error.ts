import { BODY_LIMIT_FIX, GridError } from '#runtime/errors.ts';
import { bucketRegionIn } from '#runtime/objects/s3-errors.ts';

/** A bucket cannot be used. Only UNREACHABLE may end by itself. */
export class BucketError extends GridError {}

/** The error as the reason of a failed job. */
export function reasonOf({ message, fix }: GridError): string {
  return fix === undefined ? message : `${message}: ${fix}`;
}

const KEYS = 'check the keys in the bucket’s secret, and the bucket’s policy';
const BY_STATUS: Readonly<Record<number, readonly [GridError['code'], string]>> = {
  400: ['BAD_CONFIGURATION', 'check the region and the keys in the bucket’s secret'],
  401: ['FORBIDDEN', KEYS],
  403: ['FORBIDDEN', KEYS],
  404: ['NOT_FOUND', 'check the URL, and the endpoint in the bucket’s secret'],
  412: ['CONFLICT', 'the object changed meanwhile, so try again when nothing writes to it'],
  413: ['BAD_CONFIGURATION', `a proxy is in front of it, so ${BODY_LIMIT_FIX}`],
};
const REDIRECT = ['BAD_CONFIGURATION', 'redirects are not followed, so put the bucket’s own endpoint and region into its secret'] as const;
const TRANSIENT = new Set(['RequestTimeout', 'ConditionalRequestConflict', 'SlowDown']);

/** Describes a failed request. Of the server's response only the status, the error code and the region are kept. */
export function requestError(error: unknown, url: string, endpoint: string): BucketError {
  if (error instanceof BucketError) return error;
  const { name = '', code, $metadata } = error as { name?: string; code?: string; $metadata?: { httpStatusCode?: number } };
  const status = $metadata?.httpStatusCode;
  const word = /^(?!Unknown|Error$)\w{1,60}$/.exec(code ?? name)?.[0];
  const what = status === undefined ? `cannot be reached (${word ?? 'no response'})` : `answered ${[status, word ?? []].flat().join(' ')}`;
  const message = `${url}: ${endpoint} ${what}`;
  if (status === undefined && /CERT|SIGNATURE|SSL|EPROTO/.test(code ?? ''))
    return new BucketError('BAD_CONFIGURATION', message, {
      fix: 'check the endpoint’s scheme, and that the coordinator trusts its certificate',
    });
  if (status === undefined || status === 408 || status === 429 || (status >= 500 && status !== 501) || TRANSIENT.has(name))
    return new BucketError('UNREACHABLE', message, { fix: 'try again when the server is back' });
  const [kind, fix] =
    status >= 300 && status < 400 ? REDIRECT : (BY_STATUS[status] ?? ['BAD_CONFIGURATION', 'check that it is an S3 server']);
  const region = bucketRegionIn(error);
  return new BucketError(kind, message, { fix: region === undefined ? fix : `${fix}; the bucket is in ${region}` });
}
