import { Agent as HttpAgent } from 'node:http';
import { Agent as HttpsAgent } from 'node:https';

import { S3 } from '@aws-sdk/client-s3';

import type { BucketCredentials } from '#contract/data/bucket-secret.ts';
import type { AddressScope } from '#runtime/net/address-scope.ts';
import { connectChecked } from '#runtime/net/connect-checked.ts';
import type { Endpoint, Network } from '#runtime/net/route.ts';
import { withHashingOffThread } from '#runtime/objects/s3-body-hash.ts';

import { BucketError } from './bucket-error.ts';

export interface BucketAccess extends BucketCredentials {
  readonly tenant: string;
  readonly name: string;
  /** The most local kind of address (public, private or local) that the endpoint may resolve to. */
  readonly scope: AddressScope;
}

const CONNECT_MS = 20_000;
const SILENCE_MS = 120_000;
/** The limit of a listing or an error. A page of 1,000 keys has about 1 MiB at most. */
const MAX_RESPONSE_BYTES = 16 * 1024 * 1024;

function endpointOf({ endpoint, target, scope, tenant }: BucketAccess): Endpoint {
  const refusal = (isLocal: boolean): BucketError =>
    new BucketError('FORBIDDEN', `${target} has ${isLocal ? 'an address of the coordinator or a link-local one' : 'a private address'}`, {
      fix: `\`corpgrid tenants set ${tenant} --allow-host\`${isLocal ? ' and the coordinator’s CORPGRID_BUCKET_HOSTS' : ''} must name it without a wildcard`,
    });
  return { url: new URL(endpoint), target, scope, refusal };
}

async function collect(stream: AsyncIterable<Uint8Array>): Promise<Uint8Array> {
  const chunks: Uint8Array[] = [];
  let size = 0;
  for await (const chunk of stream) {
    if ((size += chunk.length) > MAX_RESPONSE_BYTES) throw new BucketError('TOO_LARGE', 'the response of the S3 server is too large');
    chunks.push(chunk);
  }
  return Buffer.concat(chunks);
}

/** A client with the tenant's keys. Each setting that the SDK would take from the coordinator's environment or files is given. */
export function connectToS3(access: BucketAccess, network: Network, signal: AbortSignal): S3 {
  const agent = new (access.endpoint.startsWith('https:') ? HttpsAgent : HttpAgent)({ keepAlive: true });
  agent.createConnection = (_options, done) => {
    connectChecked(endpointOf(access), network, signal).then((socket) => done?.(null, socket), done as (error: Error) => void);
    return undefined;
  };
  const client = new S3({
    endpoint: access.endpoint,
    region: access.region,
    credentials: { ...access.keys },
    forcePathStyle: true,
    followRegionRedirects: false,
    // The mode `auto` would ask the metadata service of a cloud.
    defaultsMode: 'standard',
    retryMode: 'standard',
    maxAttempts: 1,
    authSchemePreference: ['sigv4'],
    disableS3ExpressSessionAuth: true,
    useFipsEndpoint: false,
    useDualstackEndpoint: false,
    useArnRegion: false,
    // Not every server answers `Expect: 100-continue`, and the SDK may send such a request with an agent of its own.
    expectContinueHeader: false,
    requestChecksumCalculation: 'WHEN_REQUIRED',
    responseChecksumValidation: 'WHEN_REQUIRED',
    streamCollector: collect,
    requestHandler: { httpAgent: agent, httpsAgent: agent, connectionTimeout: CONNECT_MS, socketTimeout: SILENCE_MS },
  });
  return withHashingOffThread(client);
}
