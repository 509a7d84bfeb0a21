import { BODY_LIMIT_FIX, bodyLimitText, GridError, STORE_PATH } from '#runtime/errors.ts';
import { viaProxy } from '#runtime/net/proxy.ts';

import type { S3Settings } from './s3-settings.ts';

const FIXES: Record<string, string> = {
  InvalidAccessKeyId: 'The server does not know this key: correct S3_ACCESS_KEY_ID.',
  SignatureDoesNotMatch: 'The secret is wrong: correct S3_SECRET_ACCESS_KEY.',
  AccessDenied: 'The key may not use this bucket: check S3_ACCESS_KEY_ID, S3_SECRET_ACCESS_KEY and the policy of the bucket.',
  ExpiredToken: 'The temporary credentials have ended: renew them, or use a role, whose credentials renew themselves.',
  NoSuchBucket: 'Create the bucket, or correct S3_BUCKET.',
  RequestTimeTooSkewed: 'The clocks of this machine and the server differ: synchronise them.',
  ECONNREFUSED: 'Nothing listens there: start the server, or correct S3_ENDPOINT.',
  ENOTFOUND: 'The host name is not known: correct S3_ENDPOINT.',
};

/** The SDK's names for a timeout. */
const TIMEOUT_NAMES = new Set(['TimeoutError', 'AbortError']);

const FIXES_BY_STATUS: Record<number, string> = {
  301: 'The bucket is at another endpoint: set S3_ENDPOINT and S3_REGION to those of its region.',
  400: 'Check that S3_REGION is the region of the server: "auto" for R2, the s3_region of its configuration for Garage.',
  403: 'The server refuses the key: check S3_ACCESS_KEY_ID, S3_SECRET_ACCESS_KEY and the policy of the bucket.',
  404: 'Create the bucket, or correct S3_BUCKET.',
  413: BODY_LIMIT_FIX,
};

/** The HTTP status of the server's response; undefined if there was no response. */
export function statusOfS3(error: unknown): number | undefined {
  return (error as { $metadata?: { httpStatusCode?: number } }).$metadata?.httpStatusCode;
}

/** The bucket's region, if the server names it in a refusal that a wrong region or endpoint can cause. */
export function bucketRegionIn(error: unknown): string | undefined {
  const { $response } = error as { $response?: { headers?: Record<string, string> } };
  if (![301, 307, 400].includes(statusOfS3(error) ?? 0)) return undefined;
  return /^[\w-]{1,40}$/.exec($response?.headers?.['x-amz-bucket-region'] ?? '')?.[0];
}

function regionFix(error: unknown, configured: string): string | undefined {
  const region = bucketRegionIn(error);
  if (region === undefined || (region === configured && statusOfS3(error) === 400)) return undefined;
  return `The bucket is in ${region}: set S3_REGION=${region} and, on AWS, S3_ENDPOINT=https://s3.${region}.amazonaws.com`;
}

/** Describes a failure of the server or the connection for users. The SDK's error is omitted, because it contains the request. */
export function unreachable(error: unknown, { endpoint, bucket, region }: S3Settings): GridError {
  const { name = '', code = '', message = '' } = error as { name?: string; code?: string; message?: string };
  if (name === 'CredentialsProviderError') {
    return new GridError('UNREACHABLE', `There are no credentials for the object store at ${endpoint}.`, {
      path: STORE_PATH,
      fix: 'Set S3_ACCESS_KEY_ID and S3_SECRET_ACCESS_KEY, or give the AWS SDK credentials: AWS_PROFILE, AWS_ACCESS_KEY_ID or a role.',
    });
  }
  const status = statusOfS3(error);
  const silence = TIMEOUT_NAMES.has(name) ? 'it does not respond' : code || message;
  const answer = status === 413 ? bodyLimitText('it') : `${name === 'Unknown' || name === '' ? 'HTTP' : name} ${status}`;
  const why = status === undefined ? silence : answer;
  const fix =
    FIXES[name] ??
    FIXES[code] ??
    regionFix(error, region) ??
    FIXES_BY_STATUS[status ?? 0] ??
    'Check that the server runs and can be reached from here.';
  return new GridError('UNREACHABLE', `The object store at ${endpoint}, bucket ${bucket}, does not work: ${why}${viaProxy(endpoint)}.`, {
    path: STORE_PATH,
    fix,
  });
}
