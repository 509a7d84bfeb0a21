import type { ToAgent } from '#contract/agent/agent-link.ts';
import { type DataScope, type EraseOrder, scopeText, UNKNOWN_SCOPE } from '#contract/agent/erasure-link.ts';
import { mayHave, type Membership } from '#contract/pools/pool-rules.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';

/** Orders that the agent has not confirmed are sent again after this time. */
const REPEAT_MS = 30_000;

/** A UUID like that of a job, so that the API has one kind of id. */
export function scopeErasureId(device: string, scope: DataScope, at: number): string {
  const hex = sha256Hex(Buffer.from(`${device} ${at} ${scopeText(scope)}`));
  return `${hex.slice(0, 8)}-${hex.slice(8, 12)}-4${hex.slice(12, 15)}-8${hex.slice(15, 18)}-${hex.slice(18, 30)}`;
}

/** Data of an unknown tenant may stay only where every tenant's data is allowed. */
function mayKeep(membership: Membership, scope: DataScope): boolean {
  if (scope.tenant !== UNKNOWN_SCOPE.tenant) return mayHave(membership, scope);
  return membership.pools.length === 0 && membership.rules.bound.size === 0;
}

export interface DeviceErasuresOptions {
  readonly send: (message: ToAgent) => void;
  readonly now: () => number;
  /** Stores confirmations. If that fails, the orders stay open and are sent again. */
  readonly confirm: (ids: readonly string[]) => void;
  /** Stores an order to erase a scope (a tenant and the pools of its job). The periodic scan then passes it to `offer`. */
  readonly order: (scope: DataScope) => void;
}

/** The erasures of one session: open in the store ──▶ sent ──▶ confirmed. */
export class DeviceErasures {
  readonly #options: DeviceErasuresOptions;
  /** When each unconfirmed order was last sent. */
  readonly #sent = new Map<string, number>();

  /** Whose data the machine may hold: the scopes of its hello, and of the work that it has got since. */
  readonly #scopes = new Map<string, DataScope>();

  constructor(options: DeviceErasuresOptions) {
    this.#options = options;
  }

  holds(scope: DataScope): void {
    this.#scopes.set(scopeText(scope), scope);
  }

  /** Orders the erasure of the scopes that these pools do not allow. */
  check(membership: Membership): void {
    for (const [text, scope] of this.#scopes) {
      if (mayKeep(membership, scope)) continue;
      this.#scopes.delete(text);
      this.#options.order(scope);
    }
  }

  /** Sends the device's open erasure orders that are due. */
  offer(open: readonly EraseOrder[]): void {
    const now = this.#options.now();
    const orders = open.filter(({ id }) => now - (this.#sent.get(id) ?? -Infinity) >= REPEAT_MS);
    if (orders.length === 0) return;
    for (const { id } of orders) this.#sent.set(id, now);
    this.#options.send({ type: 'erase', orders });
  }

  /** Records that the agent has carried out these erasures. An agent can confirm only what it was sent. */
  erased(ids: readonly string[]): void {
    const sent = ids.filter((id) => this.#sent.delete(id));
    if (sent.length > 0) this.#options.confirm(sent);
  }
}
