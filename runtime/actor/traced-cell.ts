import type { AnyChildSpec } from './actor.ts';
import { Cell } from './cell.ts';
import type { Kernel } from './kernel.ts';
import type { Admission } from './ref.ts';
import type { Turn } from './runner.ts';
import { Traced, type Tracing } from './tracing.ts';

/** Marks the code of a message that carries its own context as a `Traced` payload. No protocol has this many kinds. */
const OWN = 1 << 16;

/**
 * An actor of a traced system: each message travels with its sender's context, in which its handler runs. It is a separate class, so that
 * untraced actors check nothing.
 *
 * Messages that are queued together mostly belong to one trace. The mailbox therefore has one context, that of the message which arrived
 * while the actor was idle. Further messages of that context cost one comparison, and only others are wrapped with their own.
 */
export class TracedCell extends Cell {
  /** The context of all queued and current messages that do not carry their own. */
  private context: unknown;
  /** The context of the code that spawned the actor. */
  readonly #born: unknown;

  constructor(kernel: Kernel, parent: Cell | null, spec: AnyChildSpec) {
    super(kernel, parent, spec);
    this.#born = this.tracing.current();
    // Messages that arrive before the actor runs mostly come from its spawner.
    this.context = this.#born;
  }

  override createChild(spec: AnyChildSpec): Cell {
    return new TracedCell(this.kernel, this, spec);
  }

  private get tracing(): Tracing {
    // Only a system with tracing creates cells of this class.
    return this.kernel.tracing as Tracing;
  }

  override tell(code: number, body: unknown): Admission {
    // An ask carries its own context.
    if (code < 0) return super.tell(code, body);
    const { tracing } = this;
    const context = tracing.now ?? tracing.current();
    if (context !== this.context) {
      if (!this.isIdle) return super.tell(code | OWN, new Traced(body, context));
      this.context = context;
    }
    return super.tell(code, body);
  }

  override ask(kind: number, payload: unknown, timeoutMs: number): Promise<unknown> {
    return super.ask(kind | OWN, new Traced(payload, this.tracing.current()), timeoutMs);
  }

  override post(turn: Turn): void {
    // A timer may fire during any other code, whose context is unrelated.
    const context = turn.activity === 'timer' ? this.tracing.none : this.tracing.current();
    super.post({
      activity: turn.activity,
      run: () => {
        this.tracing.enter(context);
        return turn.run();
      },
    });
  }

  override nameOf(code: number): string {
    return super.nameOf((code < 0 ? ~code : code) & ~OWN);
  }

  protected override begin(): unknown {
    this.tracing.enter(this.#born);
    return super.begin();
  }

  protected override handleUsual(kind: number, payload: unknown): unknown {
    const { tracing, context } = this;
    if (context !== tracing.now) tracing.enter(context);
    return tracing.isRecording ? this.handleWithin(context, kind, payload) : super.handleUsual(kind, payload);
  }

  protected override handle(code: number, body: unknown): unknown {
    if ((code & OWN) === 0) return this.handleWithin(this.context, code, body);
    const { context, payload } = body as Traced;
    return this.handleWithin(context, code & ~OWN, payload);
  }

  /** A stashed message may return when the mailbox has another context. */
  protected override setAside(code: number, body: unknown): void {
    if (code < 0 || (code & OWN) !== 0) super.setAside(code, body);
    else super.setAside(code | OWN, new Traced(body, this.context));
  }

  protected override payloadOf(kind: number, body: unknown): unknown {
    return (kind & OWN) === 0 ? body : (body as Traced).payload;
  }

  private handleWithin(context: unknown, kind: number, payload: unknown): unknown {
    const { tracing } = this;
    if (context !== tracing.now) tracing.enter(context);
    if (!tracing.isRecording) return super.handle(kind, payload);
    const name = { protocol: this.spec.actor.protocol.name, message: this.nameOf(kind), path: this.path };
    return tracing.record(context, name, (given) => super.handle(kind, given), payload);
  }
}
