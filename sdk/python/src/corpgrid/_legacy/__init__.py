"""Code that exists only for released coordinators. It keeps their exact behaviour, and gets no new features."""
