import { WheelTimer, type TimerWheel } from './timer-wheel.ts';

/** A one-shot timer for the runtime's own use. */
export class Delay extends WheelTimer {
  readonly #wheel: TimerWheel;
  readonly #run: () => void;

  constructor(wheel: TimerWheel, ms: number, run: () => void) {
    super();
    this.#wheel = wheel;
    this.#run = run;
    wheel.schedule(this, ms);
  }

  cancel(): void {
    this.#wheel.cancel(this);
  }

  override expire(): void {
    this.#run();
  }
}

/** Waits for the work for at most `ms`, and returns whether it settled in time. Errors of the work are ignored. */
export async function withinTime(wheel: TimerWheel, ms: number, work: Promise<unknown>): Promise<boolean> {
  let delay: Delay | undefined;
  const late = new Promise<boolean>((resolve) => {
    delay = new Delay(wheel, ms, () => {
      resolve(false);
    });
  });
  const inTime = work.then(
    () => true,
    () => true,
  );
  const answer = await Promise.race([inTime, late]);
  delay?.cancel();
  return answer;
}
