import { z } from 'zod';

import { canonicalPattern } from '../jobs/host-pattern.ts';
import { SecretName } from '../jobs/job-access.ts';

/** The secret with the endpoint and the keys of a bucket. Its name is no variable name, so no job can ask for it. */

export function isBucketSecret(name: string): boolean {
  return name.startsWith('s3:');
}

const BucketSecretName = z.string().regex(/^s3:(\*|[a-z0-9][a-z0-9.-]{1,61}[a-z0-9])$/, 'expected s3:BUCKET, or s3:* for all buckets');

/** The name of any secret. */
export const StoredSecretName = z.string().superRefine((name, context) => {
  const [issue] = (isBucketSecret(name) ? BucketSecretName : SecretName).safeParse(name).error?.issues ?? [];
  if (issue !== undefined) context.addIssue({ code: 'custom', message: issue.message });
});

export const BUCKET_SETTINGS = ['AWS_ENDPOINT_URL', 'AWS_REGION', 'AWS_ACCESS_KEY_ID', 'AWS_SECRET_ACCESS_KEY', 'AWS_SESSION_TOKEN'] as const;

export interface BucketCredentials {
  /** An origin. */
  readonly endpoint: string;
  /** The server's canonical `host:port`. */
  readonly target: string;
  readonly region: string;
  readonly keys: { readonly accessKeyId: string; readonly secretAccessKey: string; readonly sessionToken?: string };
}

/** Reads lines of `NAME=VALUE`, as in an environment file or AWS's `credentials`. Returns the problem as a text, which quotes no value. */
export function parseBucketSecret(text: string): BucketCredentials | string {
  const values = new Map<string, string>();
  for (const [n, line] of text.split('\n').entries()) {
    if (/^\s*($|[#;[])/.test(line)) continue;
    const [, given, value = ''] = /^(?:export\s+)?(\w+)\s*=(.*)$/.exec(line.trim()) ?? [];
    const name = BUCKET_SETTINGS.find((each) => each === given?.toUpperCase());
    if (name === undefined) return `line ${n + 1} is not NAME=VALUE with one of ${BUCKET_SETTINGS.join(', ')}`;
    const plain = value.trim().replace(/^(["'])(.*)\1$/, '$2');
    if (!/^[!-~]*$/.test(plain)) return `${name} has a space or a character that is not ASCII`;
    if ((values.get(name) ?? plain) !== plain) return `${name} has two values`;
    if (plain !== '') values.set(name, plain);
  }
  const [url, region = 'us-east-1', accessKeyId, secretAccessKey, sessionToken] = BUCKET_SETTINGS.map((name) => values.get(name));
  if (accessKeyId === undefined || secretAccessKey === undefined) return 'expected the lines AWS_ACCESS_KEY_ID=… and AWS_SECRET_ACCESS_KEY=…';
  if (!/^[a-z\d]([a-z\d-]{0,61}[a-z\d])?$/i.test(region)) return 'AWS_REGION is not a region, such as eu-west-1';
  const parsed = URL.parse(url ?? `https://s3.${region}.amazonaws.com`);
  const target = parsed && canonicalPattern(`${parsed.hostname}:${parsed.port || (parsed.protocol === 'http:' ? 80 : 443)}`);
  if (!target || target.includes('*') || !/^https?:$/.test(parsed.protocol) || parsed.href !== `${parsed.origin}/`)
    return 'AWS_ENDPOINT_URL is not a URL without a path or a user, such as https://s3.example.com';
  return { endpoint: parsed.origin, target, region, keys: { accessKeyId, secretAccessKey, ...(sessionToken && { sessionToken }) } };
}
