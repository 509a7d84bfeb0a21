<script lang="ts">
  import { useNow } from '../../app/context.ts';
  import Button from '../../parts/Button.svelte';
  import Confirm from '../../parts/Confirm.svelte';
  import { ago, counted } from '../../parts/format.ts';
  import Section from '../../parts/Section.svelte';
  import { type Conversation, titleOf } from './conversation.ts';

  interface Props {
    saved: readonly Conversation[];
    current: string;
    /** Without an id: all of them. */
    onremove: (id?: string) => void;
  }
  const { saved, current, onremove }: Props = $props();
  const now = useNow();
  let confirm: Confirm;
</script>

<Section title="Conversations">
  <ul>
    {#each saved as conversation (conversation.id)}
      {const title = $derived(titleOf(conversation))}
      <li>
        <a href="/playground?chat={encodeURIComponent(conversation.id)}" aria-current={conversation.id === current ? 'true' : undefined}>
          <b class="truncated">{title}</b>
          <span class="footnote">{ago(conversation.updatedAt, now.current)}</span>
        </a>
        <button type="button" aria-label="Delete the conversation {title}" onclick={() => onremove(conversation.id)}>×</button>
      </li>
    {/each}
  </ul>
  <Button onclick={() => confirm.open()}>Delete all</Button>
</Section>

<Confirm bind:this={confirm} title="Delete {counted(saved.length, 'conversation')}?" confirm="Delete" onconfirm={() => onremove()}>
  <p>You can undo this until you leave the playground.</p>
</Confirm>

<style>
  ul {
    max-height: 60vh;
    margin-bottom: var(--sp-3);
    overflow-y: auto;
  }
  li {
    display: flex;
    border-bottom: 1px solid var(--line);
  }
  li:has([aria-current]),
  li:hover {
    background: var(--raise);
  }
  a {
    flex: 1;
    min-width: 0;
    padding: 6px var(--sp-2);
    outline-offset: -2px;
    text-decoration: none;
  }
  b {
    display: block;
    font-weight: inherit;
  }
  [aria-current] b {
    font-weight: 600;
  }
  li button {
    width: 28px;
    color: var(--ink-3);
    font-size: var(--fs-3);
    outline-offset: -2px;
  }
</style>
