"""Scores the diagnosis on generated incidents with known causes, and on healthy clusters with unusual layouts."""
