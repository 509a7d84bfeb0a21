import type { AnyChildSpec } from './actor.ts';
import { Cell } from './cell.ts';
import type { Kernel } from './kernel.ts';
import type { Admission } from './ref.ts';
import type { Turn } from './runner.ts';
import { Traced, type Tracing } from './tracing.ts';

/** Marks a code whose message brings a context of its own: its payload is `Traced`. No protocol has so many kinds. */
const OWN = 1 << 16;

/**
 * An actor of a system that is traced: each message travels with the context of its sender, and its handler runs in it.
 * A class of its own, so that the others have nothing to check.
 *
 * Messages that wait together mostly belong to one trace. So the mailbox has a context: that of the message which came while the actor was
 * idle. Others of the same context cost a comparison; only one of another context is wrapped together with its own.
 */
export class TracedCell extends Cell {
  /** Of all messages in the mailbox and in hand that bring none of their own. */
  private context: unknown;
  /** Of whoever spawned it. */
  readonly #born: unknown;

  constructor(kernel: Kernel, parent: Cell | null, spec: AnyChildSpec) {
    super(kernel, parent, spec);
    this.#born = this.tracing.current();
    // What it is told before it runs mostly comes from the one who spawned it.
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
    // An ask brings its own.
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
    // A timer rings while anything runs: what is current then has nothing to do with it.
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

  /** It may come back when those that it waited with are gone. */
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
