import { GridError } from '#runtime/errors.ts';

export interface S3Settings {
  readonly endpoint: string;
  readonly bucket: string;
  readonly region: string;
  /** Both undefined: the AWS SDK's credential chain. */
  readonly accessKeyId?: string | undefined;
  readonly secretAccessKey?: string | undefined;
  readonly sessionToken?: string | undefined;
  /** Only coordinators can reach the endpoint. */
  readonly isRelayed?: true;
}

const FIX =
  'Set S3_ENDPOINT and S3_BUCKET, with both S3_ACCESS_KEY_ID and S3_SECRET_ACCESS_KEY or neither; set none to keep objects on the disk.';

/**
 * Reads the S3 settings from the environment: S3_ENDPOINT, S3_BUCKET, S3_REGION (default: us-east-1), S3_ACCESS_KEY_ID,
 * S3_SECRET_ACCESS_KEY, S3_SESSION_TOKEN and S3_RELAY. Returns null if S3_ENDPOINT and S3_BUCKET are both unset.
 * @throws GridError BAD_CONFIGURATION, with the variable as its path
 */
export function s3SettingsOf(environment: Readonly<Record<string, string | undefined>>): S3Settings | null {
  const { S3_ENDPOINT, S3_BUCKET, S3_REGION, S3_ACCESS_KEY_ID, S3_SECRET_ACCESS_KEY, S3_SESSION_TOKEN, S3_RELAY } = environment;
  if (S3_ENDPOINT === undefined && S3_BUCKET === undefined) return null;
  const hasKeys = [S3_ACCESS_KEY_ID, S3_SECRET_ACCESS_KEY, S3_SESSION_TOKEN].some(Boolean);
  const wanted = { S3_ENDPOINT, S3_BUCKET, ...(hasKeys && { S3_ACCESS_KEY_ID, S3_SECRET_ACCESS_KEY }) };
  for (const [name, value] of Object.entries(wanted)) {
    if (value === undefined || value === '') throw new GridError('BAD_CONFIGURATION', `${name} is missing.`, { path: name, fix: FIX });
  }
  const settings = {
    endpoint: S3_ENDPOINT ?? '',
    bucket: S3_BUCKET ?? '',
    region: S3_REGION ?? 'us-east-1',
    accessKeyId: S3_ACCESS_KEY_ID || undefined,
    secretAccessKey: S3_SECRET_ACCESS_KEY || undefined,
    sessionToken: S3_SESSION_TOKEN || undefined,
  };
  const url = URL.canParse(settings.endpoint) ? new URL(settings.endpoint) : null;
  if (url === null || !/^https?:$/.test(url.protocol) || url.username !== '' || url.password !== '') {
    throw new GridError('BAD_CONFIGURATION', 'S3_ENDPOINT is not a URL like https://s3.example:9000.', {
      path: 'S3_ENDPOINT',
      fix: `${FIX} Agents and clients must reach the endpoint, too.`,
    });
  }
  if (!/^[a-z0-9][a-z0-9.-]{1,61}[a-z0-9]$/.test(settings.bucket)) {
    throw new GridError('BAD_CONFIGURATION', `S3_BUCKET ${JSON.stringify(settings.bucket)} is not the name of a bucket.`, {
      path: 'S3_BUCKET',
      fix: 'Give 3 to 63 lower-case letters, digits, dots and hyphens.',
    });
  }
  if (S3_RELAY && S3_RELAY !== 'on' && S3_RELAY !== 'off')
    throw new GridError('BAD_CONFIGURATION', `S3_RELAY is ${JSON.stringify(S3_RELAY)}.`, { path: 'S3_RELAY', fix: 'Give on or off.' });
  return S3_RELAY === 'on' ? { ...settings, isRelayed: true } : settings;
}
