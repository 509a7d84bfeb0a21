"""Fits one weight by gradient descent, and logs the loss for TensorBoard once a second."""

import time

from tensorboard.summary import Writer

writer = Writer("runs")
weight = 0.0
for step in range(300):
    error = weight - 3
    weight -= 0.02 * error
    writer.add_scalar("loss", error**2, step)
    writer.flush()
    time.sleep(1)
writer.close()
