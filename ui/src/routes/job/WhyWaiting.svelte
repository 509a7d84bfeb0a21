<script lang="ts">
  import { onDestroy } from 'svelte';

  import { textAfterCount } from '#contract/jobs/text-after-count.ts';
  import { WhyPending } from '#contract/jobs/why-pending.ts';
  import type { ProblemJson } from '#contract/api/live.ts';

  import { useSession } from '../../app/context.ts';
  import { asProblem, UNREACHABLE } from '../../live/problem.ts';
  import { count, counted } from '../../parts/format.ts';
  import Problem from '../../parts/Problem.svelte';
  import Sentence from '../../parts/Sentence.svelte';
  import DeviceLacks from './DeviceLacks.svelte';
  import QueueFacts from './QueueFacts.svelte';

  /** Why the shards of a job wait, or why one does. It polls while it is expanded. */
  interface Props {
    job: string;
    shard?: number;
    waiting?: number;
    /** No shard runs, so it expands by itself. */
    isStalled?: boolean;
  }
  const { job, shard, waiting = 1, isStalled = false }: Props = $props();
  const { socket, timing } = useSession();

  const REFRESH_MS = 3_000;
  let open = false;
  let details: HTMLDetailsElement;
  $effect(() => {
    if (isStalled) details.open = true;
  });
  let why = $state<WhyPending | null>(null);
  let problem = $state<ProblemJson | null>(null);
  let cancel = (): void => {};
  // A pending response would otherwise schedule the next poll.
  onDestroy(() => {
    open = false;
    cancel();
  });

  function follow(isOpen: boolean): void {
    open = isOpen;
    void poll();
  }

  async function poll(): Promise<void> {
    cancel();
    if (!open) return;
    try {
      why = WhyPending.parse(await socket.request('why', shard === undefined ? { job } : { job, index: shard }));
      problem = null;
    } catch (error) {
      problem = asProblem(error, UNREACHABLE);
    }
    if (open) cancel = timing.after(REFRESH_MS, () => void poll());
  }
</script>

<details class="secondary" bind:this={details} ontoggle={(event) => follow(event.currentTarget.open)}>
  <summary>Why {shard !== undefined ? 'does this shard' : waiting === 1 ? 'does 1 shard' : `do ${count(waiting)} shards`} wait?</summary>
  {#if problem}
    <Problem {problem} title="The reason could not be loaded." />
  {:else if why}
    <p><Sentence text={why.text} /></p>
    {#if why.queue && shard === undefined && (!isStalled || why.hold === 'queued')}<QueueFacts queue={why.queue} />{/if}
    {#if why.lacks && why.hold === 'queued'}<DeviceLacks lacks={why.lacks} />{/if}
    {#if why.reasons.length > 0}
      <ul aria-label="Devices by reason">
        <li><b>{count(why.eligible)}</b> of {counted(why.devices, 'device')} could take {shard === undefined ? 'one' : 'it'} now</li>
        {#each why.reasons as { reason, devices, text } (reason)}<li><b>{count(devices)}</b> <Sentence text={textAfterCount({ devices, text })} isFragment /></li>{/each}
      </ul>
    {/if}
  {:else}
    <p>Checking which devices could run it…</p>
  {/if}
</details>

<style>
  summary {
    width: fit-content;
  }
  p,
  ul {
    margin-top: var(--sp-2);
  }
  b {
    color: var(--ink);
  }
</style>
