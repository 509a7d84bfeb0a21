import type { EnvironmentSummary } from '#contract/api/environments.ts';
import type { BuiltEnvironment } from '#contract/environments/built-environment.ts';

import type { TenantScope } from './retention.ts';

/** A tenant's request for an environment, which is being built or is ready. Requests whose build failed have no row. */
export interface EnvironmentRow extends Readonly<Omit<EnvironmentSummary, 'state'>> {
  /** The id of the build job. The job is created after this row, and may be deleted before it. */
  readonly build: string;
}

export type NewEnvironment = Pick<EnvironmentRow, 'id' | 'tenant' | 'name' | 'platform' | 'build'>;

export interface EnvironmentMethods {
  /** Stores the row unless one has its id, marks the stored one as used, and returns it. Concurrent callers get the same build. */
  claimEnvironment(environment: NewEnvironment, at: number): Promise<EnvironmentRow>;
  /** Records the result, unless the row is gone or belongs to another build. The sweep then keeps the environment's archive. */
  completeEnvironment(id: string, build: string, built: BuiltEnvironment, builder: string): Promise<void>;
  findEnvironment(id: string): Promise<EnvironmentRow | null>;
  /** Lists the environments of one tenant, or of all tenants for null. The most recently used come first. */
  listEnvironments(tenant: string | null): Promise<readonly EnvironmentRow[]>;
  /** Deletes the row if it belongs to this build. */
  deleteEnvironment(id: string, build: string): Promise<void>;
  /** Deletes the environments that no job has asked for since `before`, except `kept`, and returns their number. A dry run only counts. */
  pruneEnvironments(before: number, dryRun: boolean, scope?: TenantScope, kept?: readonly string[]): Promise<number>;
}
