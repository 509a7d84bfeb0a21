import { S3Client } from '@aws-sdk/client-s3';

import { proxyFor, proxySettings } from '#runtime/net/proxy.ts';

import { withHashingOffThread } from './s3-body-hash.ts';
import type { S3Settings } from './s3-settings.ts';

const CONNECT_MS = 30_000;

/** Without keys in `settings` the SDK's credential chain applies: AWS_* variables, shared files, web identity, container and instance roles. */
export function createS3Client({ endpoint, region, accessKeyId, secretAccessKey, sessionToken }: S3Settings, silenceMs: number): S3Client {
  const proxyEnv = proxySettings();
  // With the default of 50 sockets, long downloads that the coordinator relays would hold up all other requests.
  const maxSockets = Infinity;
  const hasKeys = accessKeyId !== undefined && secretAccessKey !== undefined;
  const client = new S3Client({
    endpoint,
    region,
    forcePathStyle: true,
    ...(hasKeys && { credentials: { accessKeyId, secretAccessKey, ...(sessionToken !== undefined && { sessionToken }) } }),
    requestHandler: {
      connectionTimeout: CONNECT_MS,
      socketTimeout: silenceMs,
      httpAgent: { maxSockets },
      httpsAgent: { maxSockets },
      // A proxy may close the connection after each plain request without announcing it, as tinyproxy does.
      ...(proxyEnv && {
        httpAgent: { maxSockets, proxyEnv, keepAlive: proxyFor(new URL(endpoint)) === undefined },
        httpsAgent: { maxSockets, proxyEnv },
      }),
    },
    // By default the SDK signs the checksum of an empty body into URLs, and frames streams in a way that older servers store as it is.
    requestChecksumCalculation: 'WHEN_REQUIRED',
    responseChecksumValidation: 'WHEN_REQUIRED',
  });
  return withHashingOffThread(client);
}
