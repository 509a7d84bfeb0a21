<script lang="ts">
  import type { SetAsideMessage } from '#contract/api/deployments.ts';
  import type { DeploymentAddress } from '#sdk/client/api/deployments.ts';

  import { useMay, useSession } from '../../app/context.ts';
  import { deploymentHref } from '../../app/links.ts';
  import { Action } from '../../parts/action.svelte.ts';
  import Button from '../../parts/Button.svelte';
  import Confirm from '../../parts/Confirm.svelte';
  import { count, DASH } from '../../parts/format.ts';
  import Problem from '../../parts/Problem.svelte';
  import Section from '../../parts/Section.svelte';
  import Column from '../../parts/table/Column.svelte';
  import DataTable from '../../parts/table/DataTable.svelte';

  /** `total`: the number of such messages in the whole deployment, if they can all be retried here. */
  const { at, messages, total = 0, onchange }: { at: DeploymentAddress; messages: readonly SetAsideMessage[]; total?: number; onchange: () => void } = $props();
  const { http } = useSession();
  const may = useMay();
  const mayResolve = $derived(may('PUT /api/deployments/:name/retry/:number'));
  const retrying = new Action();
  let confirm: Confirm;
  let forcing: Confirm;

  let left = $state(0);

  async function retryAll(): Promise<void> {
    ({ left } = await http.retryAllMessages(at));
    onchange();
  }
</script>

{#if messages.length > 0}
  <Section title="Set aside" hint="These messages kept crashing their entities. Retry them after you have deployed a fix.">
    {#if retrying.problem}<Problem problem={retrying.problem} title="The message could not be queued." />{/if}
    {#if total > 1 && mayResolve}
      <p class="all">
        <Button busy={retrying.busy} onclick={() => retrying.run(retryAll)}>Retry all {count(total)}</Button>
        {#if left > 0}<span role="status">{count(left)} found a full mailbox. Try again later.</span>{/if}
      </p>
    {/if}
    <DataTable rows={messages} key={({ number }) => number}>
      {#snippet columns({ number, kind, id, message, payload, error })}
        <Column name="Entity" kind="header" width="20%"><a href={deploymentHref(at, { kind, id })}>{kind}/{id}</a></Column>
        <Column name="Message" width="14%">{message}</Column>
        <Column name="Payload" title={payload}><code>{payload.slice(0, 200) || DASH}</code></Column>
        <Column name="Error" class="wrap">{error}</Column>
        {#if mayResolve}
          <Column name="Actions" kind="actions" width="250px">
            <Button aria-label="Retry message {number}" busy={retrying.busy} onclick={() => retrying.run(() => http.retryMessage(at, number).then(onchange))}>Retry</Button>
            <Button aria-label="Force message {number}" onclick={() => forcing.ask(`Force message ${number}?`, () => http.retryMessage(at, number, true).then(onchange))}>Force</Button>
            <Button aria-label="Discard message {number}" onclick={() => confirm.ask(`Discard message ${number}?`, () => http.discardMessage(at, number).then(onchange))}>Discard</Button>
          </Column>
        {/if}
      {/snippet}
    </DataTable>
  </Section>
{/if}
<Confirm bind:this={forcing} confirm="Force the retry">
  <p>Its next try may differ from the earlier ones, and uses recorded steps even if the state has changed since. An ask with a new payload is delivered, although the earlier one has taken effect.</p>
</Confirm>
<Confirm bind:this={confirm} confirm="Discard the message">
  <p>Its entity will never handle it.</p>
</Confirm>

<style>
  .all {
    margin-bottom: var(--sp-3);
  }
</style>
