import type { BlockList } from 'node:net';

import type { ModelConverter } from '#actors/model-download/model-converter.ts';
import type { Services } from '#actors/services.ts';
import type { OidcSettings } from '#gateway/access/oidc-settings.ts';
import type { Host } from '#runtime/actor/host.ts';
import type { S3Settings } from '#runtime/objects/s3-settings.ts';
import type { Log } from '#runtime/observe/log.ts';

import type { TlsOption } from './tls.ts';

export interface CoordinatorOptions {
  readonly dataFolder: string;
  /** Where daily backups go; undefined for none. */
  readonly backupFolder?: string | undefined;
  /** Where other coordinators reach this one; undefined: where it listens. */
  readonly advertise?: string | undefined;
  /** Undefined: the embedded PostgreSQL in the data folder. */
  readonly databaseUrl: string | undefined;
  /** Undefined: presence in this process. Several coordinators need one Redis. */
  readonly redisUrl: string | undefined;
  /** Where `hf:` model files come from; undefined: huggingface.co. */
  readonly modelHubUrl: string | undefined;
  /** The access token for that hub. */
  readonly modelHubToken?: string | undefined;
  readonly modelConverter: ModelConverter;
  /** The share of completions that another device recomputes, from 0 to 1; undefined for the default. */
  readonly auditShare?: number | undefined;
  /** How long finished work is kept; undefined: for ever. */
  readonly keepMs?: number | undefined;
  /** Null: objects as files in the data folder. Several coordinators need one S3. */
  readonly s3: S3Settings | null;
  readonly listen: string;
  readonly port: number;
  /** Undefined: plain HTTP. */
  readonly tls?: TlsOption | undefined;
  /** The admin has not chosen `tls`. */
  readonly isTlsDefault?: boolean;
  readonly oidc?: OidcSettings | undefined;
  /** Comma-separated keys that encrypt secrets; undefined: a key file in the data folder. */
  readonly secretsKey?: string | undefined;
  /** The endpoints of tenants' buckets that may have an address of this machine. */
  readonly bucketHosts?: readonly string[] | undefined;
  readonly smtp?: Services['smtp'];
  readonly localAgent?: Services['localAgent'];
  /** The arguments with which a restored copy of this grid is to be started. */
  readonly restartArgs?: readonly string[];
  /** The grid's URL for its certificate, login and join lines, and notices; undefined: this coordinator's address. */
  readonly publicUrl?: string | undefined;
  /** How long the audit log keeps an entry; undefined: a year. */
  readonly keepEventsMs?: number | undefined;
  readonly uiFolder: string;
  /** Other origins whose pages may call the OpenAI API from a browser; undefined for none. */
  readonly allowedOrigins?: readonly string[];
  /** The reverse proxies whose `X-Forwarded-For` is trusted; undefined for none. */
  readonly trustedProxies?: BlockList | undefined;
  /** How long the Responses API keeps responses in memory for clients that refer to them; undefined to keep none. */
  readonly keepAnswersMs?: number | undefined;
  readonly version: string;
  readonly log: Log;
  /** Called once if the actors fail permanently. The caller should exit the process, so that its service manager restarts it. */
  readonly onFailed: (error: unknown) => void;
}

/** What each step of a coordinator's start gets. */
export interface Startup extends CoordinatorOptions {
  /** New at every start. */
  readonly coordinatorId: string;
  readonly host: Host;
  readonly shutdown: Shutdown;
}

/** The parts that have started, and how to stop each. */
export class Shutdown {
  readonly #parts: { readonly part: string; readonly stop: () => Promise<void> | void }[] = [];

  add(part: string, stop: () => Promise<void> | void): void {
    this.#parts.push({ part, stop });
  }

  /** Stops the parts in reverse order. A failure does not keep the other parts from stopping. */
  async run(log: Log): Promise<void> {
    for (const { part, stop } of this.#parts.splice(0).reverse()) {
      try {
        await stop();
        log.debug({ part }, 'stopped');
      } catch (error) {
        log.error({ part, error }, 'a part of the coordinator did not stop cleanly');
      }
    }
  }
}
