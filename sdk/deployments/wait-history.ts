/**
 * The order of a turn's waits, which are its asks, steps and timers. It is stored as a list of events, from the moment when two waits
 * overlap or one fails:
 *
 *   +ID               the wait begins
 *   -ID               the handler gets its outcome
 *   xID               it has failed without an effect
 *   rID               it was a read
 *   kID:STATE:INPUTS  a step with these digests has failed after the turn had used its id
 *   =                 the events before are void
 *   !                 a try has crashed after it had repeated a timeout, so the next one is tentative
 *   ?                 a tentative try has begun
 *   #                 it has differed, so no other follows
 *
 * A tentative try leaves out the earlier timeouts. Its order replaces the earlier one only if it leads to the same asks and steps.
 */

export interface Wait {
  /** That of a timer is `tCAUSE:MS:NUMBER`, where CAUSE stands for the last ask or step that has ended before it. */
  id: string;
  readonly isTimer: boolean;
}

type Event = readonly [sign: string, wait?: Wait];

const isTimerEnd = (event: string): boolean => event.startsWith('-t');
const textOf = ([sign, wait]: Event): string => `${sign}${wait?.id ?? ''}`;

export class WaitHistory {
  /** The events of the earlier tries that this one follows. Undefined until they are loaded. */
  earlier: readonly string[] | undefined;
  #positions = new Map<string, number>();
  #begunBefore = new Set<string>();
  #failedBefore = new Set<string>();
  #keyed = new Map<string, string>();
  /** While the try is tentative: the earlier asks and steps with effects that it has not begun. */
  #unrepeated: Set<string> | undefined;
  #mayBeTentative = false;
  /** The earlier timers that no timer of this try stands for. */
  #timers: { readonly id: string; readonly cause: string; readonly ms: number }[] = [];
  #serial = 0;
  #unstored: Event[] = [];
  /** How many of them precede an ask or a step. */
  #kept = 0;
  #isNeeded = false;
  /** Stored before `#unstored`, also by a tentative try. */
  #marks: string[] = [];

  get isTentative(): boolean {
    return this.#unrepeated !== undefined;
  }

  positionOf(sign: '+' | '-' | 'r', { id }: Pick<Wait, 'id'>): number | undefined {
    return this.#positions.get(`${sign}${id}`);
  }

  /** Notes the digests with which a step has failed. */
  addKeyed({ id }: Wait, digests: string): void {
    if (!this.#keyed.has(id)) this.#marks.push(`k${id}:${digests}`);
  }

  keyedBefore({ id }: Wait): string | undefined {
    return this.#keyed.get(id);
  }

  hasFailedBefore(id: string): boolean {
    return this.#failedBefore.has(id);
  }

  /** @param begun the waits of this try so far */
  load(text: string, begun: readonly Wait[]): void {
    const all = text.split(' ').filter(Boolean);
    const events = all.slice(all.lastIndexOf('=') + 1);
    const idsOf = (sign: string): string[] => events.flatMap((event) => (event.startsWith(sign) ? event.slice(1) : []));
    this.#serial += all.length;
    this.#isNeeded ||= events.length > 0;
    this.#begunBefore = new Set(idsOf('+'));
    this.#failedBefore = new Set(idsOf('x'));
    this.#keyed = new Map(
      all.flatMap((event) => (event.startsWith('k') ? [[event.slice(1, event.indexOf(':')), event.slice(event.indexOf(':') + 1)]] : [])),
    );
    this.#mayBeTentative = !events.includes('#');
    const isEffect = (id: string): boolean => !id.startsWith('t') && !this.#failedBefore.has(id);
    const isTentative = events.lastIndexOf('!') > events.lastIndexOf('?');
    // A timeout that no effect has followed binds no retry.
    const lastEffect = isTentative ? -1 : events.findLastIndex((event) => event.startsWith('+') && isEffect(event.slice(1)));
    const cut = events.findIndex((event, at) => at > lastEffect && isTimerEnd(event));
    this.earlier = cut < 0 ? events : events.slice(0, cut);
    this.#positions = new Map(this.earlier.map((event, at) => [event, at] as const).toReversed());
    if (isTentative) {
      this.#marks.push('?');
      this.#unrepeated = new Set(idsOf('+').filter(isEffect));
    } else if (cut >= 0) this.#replaceEarlier();
    this.#timers = this.earlier.flatMap((event) => (event.startsWith('+t') ? timerOf(event.slice(1)) : []));
    for (const wait of begun) {
      this.#unrepeated?.delete(wait.id);
      if (wait.isTimer) wait.id = this.timerId(timerOf(wait.id).cause, timerOf(wait.id).ms);
    }
  }

  /** A timer's length may follow from a deadline, so the earlier timer with the same cause and the nearest length stands for it. */
  timerId(cause: string, ms: number): string {
    const siblings = this.#timers.filter((one) => one.cause === cause);
    const [nearest] = siblings.toSorted((a, b) => Math.abs(a.ms - ms) - Math.abs(b.ms - ms));
    const match = nearest ?? this.#timers.find((one) => one.ms === ms);
    if (match === undefined) return `t${cause}:${ms}:${(this.#serial += 1)}`;
    this.#timers.splice(this.#timers.indexOf(match), 1);
    return match.id;
  }

  /** Returns false if a tentative try must not begin this wait. */
  begin(wait: Wait, overlaps: boolean): boolean {
    this.#unrepeated?.delete(wait.id);
    if (this.#unrepeated !== undefined && !wait.isTimer && !this.#begunBefore.has(wait.id)) {
      if (this.#unrepeated.size > 0) return false;
      this.#replaceEarlier();
    }
    this.#isNeeded ||= overlaps;
    if (!this.#isNeeded) this.#unstored = [];
    this.#unstored.push(['+', wait]);
    if (!wait.isTimer || !this.#isNeeded) this.#kept = wait.isTimer ? 0 : this.#unstored.length;
    return true;
  }

  add(sign: '-' | 'x' | 'r', wait: Wait): void {
    this.#isNeeded ||= sign === 'x';
    this.#unstored.push([sign, wait]);
  }

  /** The try has crashed after it had repeated a timeout. */
  suggestTentative(): void {
    if (this.#mayBeTentative && !this.isTentative) this.#marks.push('!');
  }

  rejectTentative(): void {
    this.#marks.push('#');
  }

  /** The events to store. A timer's end is left out until an ask or a step follows it, so that a retry can succeed where a try has timed out. */
  take(hasCrashed: boolean): string {
    const events = this.#marks.splice(0);
    const texts = this.#unstored.map(textOf);
    const timerAt = texts.findIndex((event, at) => at >= this.#kept && isTimerEnd(event));
    const count = hasCrashed || timerAt < 0 ? texts.length : timerAt;
    const taken = texts.slice(0, count).filter((event, at) => at < this.#kept || !isTimerEnd(event));
    // Until the earlier events are loaded, the ids of timers are provisional.
    const isDue =
      this.earlier === undefined ? this.#kept > 0 && taken.some((event) => event.startsWith('-')) : taken.some((event) => event[1] !== 't');
    if (this.#isNeeded && isDue && !this.isTentative) {
      events.push(...taken.filter((event) => !this.#positions.has(event)));
      this.#unstored.splice(0, count);
      this.#kept = 0;
    }
    return events.map((event) => `${event} `).join('');
  }

  #replaceEarlier(): void {
    this.#unrepeated = undefined;
    this.#marks.push('=', ...(this.earlier ?? []).filter((event) => /^[-+xr]/.test(event)));
  }
}

function timerOf(id: string): { readonly id: string; readonly cause: string; readonly ms: number } {
  const [cause = '', ms] = id.slice(1).split(':');
  return { id, cause, ms: Number(ms) };
}
