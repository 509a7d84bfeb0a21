<script lang="ts">
  import { onMount } from 'svelte';

  import type { KeyLimits } from '#contract/api/usage.ts';

  import { useSession } from '../../app/context.ts';
  import { Action } from '../../parts/action.svelte.ts';
  import Button from '../../parts/Button.svelte';
  import Form from '../../parts/Form.svelte';
  import NumberField from '../../parts/NumberField.svelte';
  import Problem from '../../parts/Problem.svelte';
  import Skeleton from '../../parts/Skeleton.svelte';

  /** The limits on one key's requests to models. */
  const { id, onclose }: { id: string; onclose: () => void } = $props();
  const { http } = useSession();

  const loading = new Action();
  let limits = $state<KeyLimits | null>(null);
  onMount(() => void loading.run(async () => (limits = await http.keyLimits(id))));
</script>

{#if limits}
  {@const edited = limits}
  <Form submit="Save" onsubmit={() => http.setKeyLimits(id, edited).then(onclose)} oncancel={onclose}>
    <p class="quiet">These limits apply to requests to models.</p>
    <NumberField label="Requests per minute" name="requestsPerMinute" placeholder="no limit" min={1} bind:value={limits.requestsPerMinute} />
    <NumberField label="Tokens per minute" name="tokensPerMinute" placeholder="no limit" min={1} bind:value={limits.tokensPerMinute} />
    <NumberField label="Tokens per month" name="monthlyTokens" placeholder="no limit" min={1} bind:value={limits.monthlyTokens} />
  </Form>
{:else}
  {#if loading.problem}<Problem problem={loading.problem} />{:else}<Skeleton label="The limits are loading" rows={3} />{/if}
  <p><Button onclick={onclose}>Cancel</Button></p>
{/if}
