<script lang="ts">
  import { useNow, useSession } from '../../app/context.ts';
  import { usePolled } from '../../app/polled.svelte.ts';
  import Button from '../../parts/Button.svelte';
  import { clock, count, duration, orDash } from '../../parts/format.ts';
  import Modal from '../../parts/Modal.svelte';
  import Problem from '../../parts/Problem.svelte';
  import Skeleton from '../../parts/Skeleton.svelte';
  import { nameOfKind, purposeOfKind } from './actor-kinds.ts';

  /** One actor's state and last messages. */
  const { path, onclose }: { path: string; onclose: () => void } = $props();
  const now = useNow();
  const { http } = useSession();
  const polled = usePolled(http.examineActor, () => [path]);

  const MAX_STATE_LENGTH = 20_000;
  const stateText = $derived(polled.value?.state === undefined ? '' : JSON.stringify(polled.value.state, null, 2));
</script>

<Modal title={path} wide dismissible {onclose}>
  {#snippet children(close)}
    {#if polled.problem}<Problem problem={polled.problem} />{/if}
    {#if polled.value}
      {const { report, recent } = $derived(polled.value)}
      <dl class="properties">
        <dt>Kind</dt><dd>{nameOfKind(report.protocol)}</dd>
        <dt>Purpose</dt><dd>{orDash(purposeOfKind(report.protocol))}</dd>
        <dt>State</dt><dd>{report.state}{report.inHand === undefined ? '' : ` with ${report.inHand}`}{report.restartsInMs === undefined ? '' : `, restarts in ${duration(report.restartsInMs)}`}</dd>
        <dt>Mailbox</dt><dd>{count(report.mailbox.depth)} of {count(report.mailbox.capacity)}</dd>
        <dt>Handled</dt><dd>{count(report.handled)}</dd>
        <dt>Restarts</dt><dd>{count(report.restarts)}</dd>
        <dt>Last error</dt><dd>{orDash(report.lastError)}</dd>
      </dl>
      {#if stateText !== ''}
        <h3>Internal state</h3>
        <pre class="mono">{stateText.slice(0, MAX_STATE_LENGTH)}</pre>
        {#if stateText.length > MAX_STATE_LENGTH}<p class="quiet">The state is cut off here. <code>corpgrid actors {path}</code> prints all of it.</p>{/if}
      {/if}
      <h3>Last messages</h3>
      {#if recent.length > 0}
        <ol>
          {#each recent.toReversed() as { at, message }, index (index)}<li><span class="quiet">{clock(at, now.current, 'seconds')}</span> {message}</li>{/each}
        </ol>
      {:else}
        <p class="quiet">None yet. Message names are recorded while this dialog is open.</p>
      {/if}
    {:else if !polled.problem}
      <Skeleton label="The actor is loading" rows={4} />
    {/if}
    <p class="dialog-end"><Button onclick={close}>Close</Button></p>
  {/snippet}
</Modal>

<style>
  pre {
    padding: var(--sp-3);
    background: var(--sunken);
    white-space: pre-wrap;
  }
  ol {
    columns: 220px;
  }
  li span {
    margin-right: var(--sp-2);
  }
</style>
